"""Watches keys with python-etcd3, etcd3gw or Patroni.

README.md describes the arguments and the output.
"""

import time
from functools import partial
from sys import argv
from threading import Event
from typing import Any

from client import report

PASSWORD = "pw"


def python_etcd3(host: str, port: int, user: str, keys: list[str]) -> None:
    import etcd3

    def receive(key: str, response: Any) -> None:
        if isinstance(response, Exception):
            report(f"{key} failed: {response!r}")
        else:
            for event in response.events:
                report(f"{key}={event.value.decode()}")

    login = {"user": user, "password": PASSWORD} if user else {}
    client = etcd3.client(host, port, **login)
    # gRPC refuses call credentials without TLS. The token is also in the metadata.
    client.watcher._credentials = None
    for key in keys:
        client.add_watch_callback(key, partial(receive, key))
    Event().wait()


def etcd3gw(host: str, port: int, user: str, keys: list[str]) -> None:
    from etcd3gw.client import Etcd3Client

    client = Etcd3Client(host, port, api_path="/v3/")
    client.session.trust_env = False
    if user:
        login = {"name": user, "password": PASSWORD}
        response = client.post(client.get_url("/auth/authenticate"), json=login)
        client.session.headers["Authorization"] = response["token"]
    events, _ = client.watch(keys[0])
    for event in events:
        report(f"{keys[0]}={event['kv']['value'].decode()}")


def patroni(host: str, port: int, user: str, keys: list[str]) -> None:
    """Reads the leader from the cache that Patroni keeps with a watch."""
    from patroni.dcs.etcd3 import Etcd3, Etcd3Error
    from patroni.postgresql.mpp import Null

    _, namespace, scope, _ = keys[0].split("/")
    config = {
        "hosts": [f"{host}:{port}"],
        "use_proxies": True,
        "username": user,
        "password": PASSWORD,
        "namespace": namespace,
        "scope": scope,
        "name": "replica",
        "retry_timeout": 10,
    }
    store, last = Etcd3(config, Null()), None
    while True:
        try:
            leader = store.get_cluster().leader
            line = f"{keys[0]}={leader and leader.name}"
        except Etcd3Error as error:
            line = f"{keys[0]} failed: {error!r}"
        if line != last:
            report(last := line)
        time.sleep(0.1)


def main(library: str, endpoint: str, user: str, *keys: str) -> None:
    host, port = endpoint.split(":")
    libraries = {"python-etcd3": python_etcd3, "etcd3gw": etcd3gw, "patroni": patroni}
    libraries[library](host, int(port), user, list(keys))


if __name__ == "__main__":
    main(*argv[1:])
