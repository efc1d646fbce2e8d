"""A Client refuses endpoints that lead to different clusters."""

import os
import pickle
from contextlib import ExitStack

import pytest

from harness import PATIENCE_SECONDS, wait_until
from objstore_rdma import Client, ClusterMismatchError, FallbackWarning, deadline
from objstore_rdma._net import clusters
from proxy import Site, self_signed


@pytest.fixture
def connect(monkeypatch):
    """Returns a Client, the site of AWS_ENDPOINT_URL, and those of OBJSTORE_ENDPOINTS."""
    monkeypatch.setattr(clusters, "SURVEY_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setattr(clusters, "_URL_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.delenv("AWS_ENDPOINT_URL_S3", raising=False)
    with ExitStack() as stack:

        def connect(url, *listed):
            sites = [stack.enter_context(Site(cluster)) for cluster in (url, *listed)]
            monkeypatch.setenv("AWS_ENDPOINT_URL", sites[0].url)
            monkeypatch.setenv("OBJSTORE_ENDPOINTS", ",".join(site.url for site in sites[1:]))
            return stack.enter_context(Client(transport="http", credentials=("a", "b"))), *sites

        yield connect


def use(client, times=4):
    for _ in range(times):
        client.head("bucket", "key")


@pytest.mark.parametrize("stated", [("dr", "main"), ("dr", "", "main"), (None, "dr", "main")])
def test_two_clusters_get_no_request_until_they_are_one(connect, stated):
    client, *sites = connect(*stated)
    wrong = sites[stated.index("dr")]
    for each in client, client, pickle.loads(pickle.dumps(client)):
        with pytest.raises(ClusterMismatchError, match="OBJSTORE_ENDPOINTS") as raised:
            each.delete("bucket", "key")
        assert f"{wrong.url} is in 'dr'" in str(raised.value)
        assert f"{sites[-1].url} is in 'main'" in str(raised.value)
    assert not any(site.requests for site in sites)
    wrong.cluster = "main"
    use(client)


@pytest.mark.parametrize("stated", [("main",) * 3, ("", "main", ""), (None, "main", "main")])
def test_one_cluster_costs_one_probe_for_each_endpoint(connect, monkeypatch, stated):
    monkeypatch.setattr(clusters, "URL_INTERVAL_SECONDS", 1e9)
    client, *sites = connect(*stated)
    use(client)
    assert [(site.probes, site.requests) for site in sites] == [(1, 0), (1, 2), (1, 2)]


def test_a_profiles_url_is_compared_but_not_with_an_argument(connect, monkeypatch, tmp_path):
    _, url, node = connect("dr", "main")
    (tmp_path / "config").write_text(f"[profile dr]\nendpoint_url = {url.url}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    options = {"profile": "dr", "transport": "http", "credentials": ("a", "b")}
    with pytest.raises(ClusterMismatchError), Client(**options) as client:
        use(client)
    with Client(node.url, **options) as client:
        use(client)


def test_a_url_with_another_ca_is_compared(connect, monkeypatch, tmp_path):
    connect("main", "main")
    with Site("dr", self_signed(tmp_path)[1]) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url.url)
        with Client(transport="http", credentials=("a", "b")) as client:
            with pytest.raises(ClusterMismatchError):
                use(client)
            url.cluster = "main"
            use(client)


def test_a_lone_url_may_change_clusters(connect):
    client, site = connect("main")
    for site.cluster in "main", "dr":
        use(client)
    assert (site.probes, site.requests) == (0, 8)


def test_a_node_that_answers_late_is_compared_then(connect, monkeypatch):
    monkeypatch.setattr("objstore_rdma._threads.backoff.Backoff.fail", lambda *_: None)
    client, _, _, late = connect("", "main", None)
    use(client)
    late.cluster = "dr"
    with pytest.raises(ClusterMismatchError, match=late.url):
        use(client)
    assert late.requests == 0
    late.cluster = "main"
    use(client)
    assert late.requests > 0


def test_a_url_that_answers_late_is_compared_then(connect, monkeypatch):
    def is_refused():
        try:
            use(client, 1)
        except ClusterMismatchError:
            return True
        return False

    monkeypatch.setattr(clusters, "URL_INTERVAL_SECONDS", 0)
    client, url, _ = connect(None, "main")
    with pytest.warns(FallbackWarning, match=f"{url.url} does not answer") as warned:
        use(client)
    assert len(warned) == 1
    url.cluster = "dr"
    wait_until(is_refused)


@pytest.mark.parametrize("limit", ["survey", "deadline"])
def test_a_silent_node_does_not_hold_up_the_first_call(connect, monkeypatch, limit):
    client, _, node, silent = connect("main", "main", "main")
    silent.may_answer.clear()
    with client._open() as transport:
        transport._router.nodes.sort(key=lambda n: str(n.endpoint) != node.url)
    if limit == "survey":
        monkeypatch.setattr(clusters, "SURVEY_SECONDS", 0.01)
    else:  # Only the survey sees so little time left.
        monkeypatch.setattr(clusters, "SURVEY_SECONDS", 10 * PATIENCE_SECONDS)
        monkeypatch.setattr(clusters, "_DEADLINE_SHARE", 0)
    with deadline(4 * PATIENCE_SECONDS if limit == "deadline" else None):
        use(client, 1)
    assert (node.requests, silent.requests) == (1, 0)
