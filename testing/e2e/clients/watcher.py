"""Watches keys with python-etcd3, etcd3gw or Patroni.

README.md describes the arguments and the output.
"""

import time
from contextlib import suppress
from functools import partial
from sys import argv
from threading import Event
from typing import Any

from client import report

PASSWORD = "pw"


def connect(host: str, port: int, user: str) -> Any:
    import etcd3

    login = {"user": user, "password": PASSWORD} if user else {}
    client = etcd3.client(host, port, **login)
    # gRPC refuses call credentials without TLS. The token is also in the metadata.
    client.watcher._credentials = None
    client.call_credentials = None
    return client


def python_etcd3(host: str, port: int, user: str, keys: list[str]) -> None:
    def receive(key: str, response: Any) -> None:
        if isinstance(response, Exception):
            report(f"{key} failed: {response!r}")
        else:
            for event in response.events:
                report(f"{key}={event.value.decode()}")

    client = connect(host, port, user)
    for key in keys:
        client.add_watch_callback(key, partial(receive, key))
    Event().wait()


def python_etcd3_cache(host: str, port: int, user: str, keys: list[str]) -> None:
    """Watches a prefix and reads the revision, as Kubernetes' watch cache does."""
    from grpc import RpcError

    def receive(response: Any) -> None:
        for event in response.events:
            report(f"{event.key.decode()}={event.value.decode()}")
        if not response.events:
            report(f"progress notify: {response.header.revision}")

    client = connect(host, port, user)
    client.add_watch_prefix_callback(f"{keys[0]}/", receive, progress_notify=True)
    while True:
        # A read fails if a role changes meanwhile.
        with suppress(RpcError):
            report(f"read at {client.get_response(keys[0]).header.revision}")
        time.sleep(0.1)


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
    libraries = {
        "python-etcd3": python_etcd3,
        "python-etcd3-cache": python_etcd3_cache,
        "etcd3gw": etcd3gw,
        "patroni": patroni,
    }
    libraries[library](host, int(port), user, list(keys))


if __name__ == "__main__":
    main(*argv[1:])
