# Runs oxetcd on a volume that Bitnami's etcd image has used. See docs/bitnami.md.

services:
  etcd:
    image: oxetcd:0.7.0
    # Bitnami's user, who owns the files. For a new volume, which only root can write, remove this.
    user: "1001"
    environment:
      # Bitnami's scripts set these three.
      ETCD_DATA_DIR: /bitnami/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
    volumes:
      - etcd_data:/bitnami/etcd

  # Takes the place of ETCD_ROOT_PASSWORD. With ALLOW_NONE_AUTHENTICATION, remove it and the secret.
  # Start clients after it, with `depends_on: {etcd-auth: {condition: service_completed_successfully}}`.
  etcd-auth:
    image: oxetcd:0.7.0
    command:
      - etcdctl
      - auth
      - enable
      - --root-password-file=/run/secrets/root-password
      - --endpoints=http://etcd:2379
      - --command-timeout=1m
    depends_on: [etcd]
    secrets: [root-password]

secrets:
  root-password:
    file: ./root-password

volumes:
  etcd_data:
