# Runs oxetcd on a volume that Bitnami's etcd image has used. See docs/bitnami.md.

services:
  etcd:
    image: oxetcd:0.9.0
    # Bitnami's user, who owns the files. For a new volume, which only root can write, remove this.
    user: "1001"
    environment:
      # Bitnami's scripts set these three.
      ETCD_DATA_DIR: /bitnami/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
      # For a new cluster. With ALLOW_NONE_AUTHENTICATION, remove this and the secret.
      ETCD_ROOT_PASSWORD_FILE: /run/secrets/root-password
    volumes:
      - etcd_data:/bitnami/etcd
    secrets: [root-password]

secrets:
  root-password:
    file: ./root-password

volumes:
  etcd_data:
