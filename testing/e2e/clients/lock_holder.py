"""Prints the holder of Patroni's lock, as read through each member in turn.

The arguments are the store (`etcd` or `etcd3`), and the members as HOST:PORT.
"""

from sys import argv

from patroni.dcs import get_dcs


def main(store: str, members: list[str]) -> None:
    # With `use_proxies`, Patroni takes no other endpoint from the member list.
    endpoints = {"hosts": members, "use_proxies": True}
    # Patroni caches only its own scope, so each read below goes to a member.
    dcs = get_dcs({"scope": "other", "name": "a", "retry_timeout": 30, store: endpoints})

    for member in members:
        # Patroni does this after a failed request.
        dcs._client.set_base_uri(f"http://{member}")
        print(dcs._postgresql_cluster_loader("/service/test/").leader.name)


if __name__ == "__main__":
    main(argv[1], argv[2:])
