"""The cluster for tests can require tokens."""

import pytest

import quorate
from quorate import sync, testing


def test_a_cluster_with_tokens_serves_only_what_a_token_allows():
    with testing.Cluster(tokens=True) as cluster:
        with pytest.raises(quorate.NotExecuted, match="token"), sync.connect(cluster.endpoints):
            pass
        token = cluster.create_token("app", "--role", "writer", "--prefix", "app/")
        with sync.connect(cluster.endpoints, token=token) as db:
            db.put("app/a", "1")
            with pytest.raises(quorate.NotExecuted, match="--queue mail"):
                db.queue("mail").put("hello")
        with sync.connect(cluster.endpoints, token=cluster.admin_token) as db:
            assert db.get("app/a").text == "1"
        with pytest.raises(RuntimeError, match="already exists"):
            cluster.create_token("app", "--role", "reader")
