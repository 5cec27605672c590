#!/usr/bin/python3
"""Follows docs/operating/monitor.md: Prometheus scrapes a 5 + 5 + 2 cluster with the files in deploy/monitoring,
unchanged. Under load every alert and panel must find its series, and alerts must fire when nodes stop.

It runs in a network namespace, because the page names fixed ports. It takes about three minutes, most of it waiting
for alerts, and skips without Debian's package `prometheus`.
"""

import contextlib
import json
import math
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse

import harness
from harness import eventually
from cluster import Cluster
from cluster.wait import becomes_true
from support.docs_pages import ROOT, Page, assert_none
from support.network import namespaces
from support.shell import Shell

FOLDER = ROOT / "deploy" / "monitoring"
PAGE = Page("docs/operating/monitor.md")
PROMETHEUS = "127.0.0.1:9090"
BASE_PORT = 24000  # of deploy/local.sh
ALERT_WAIT_S = 240
# In Prometheus's own formatting of an expression, such as `up{job=~".*"}`. Grouping labels do not match.
SELECTOR = re.compile(r"\b(?:up|(?:coppice|etcd|process|grpc_server)_\w+)\b(?:\{[^}]*\})?")
# Promtool wants the suffix _total on counters only, but these gauges have etcd's names.
ETCD_GAUGES = re.compile(r"etcd_debugging_mvcc_(keys|watcher|slow_watcher)_total ")


def api(path, **parameters):
    code, body = harness.http_get(PROMETHEUS, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
    assert code == 200, f"{path} {parameters}: {body}"
    return json.loads(body)["data"]


def query(expression):
    """The result's values, without NaN."""
    values = [float(sample["value"][1]) for sample in api("query", query=expression)["result"]]
    return [value for value in values if not math.isnan(value)]


def rules():
    return [rule for group in api("rules")["groups"] for rule in group["rules"]]


def alerting(name, state="firing"):
    return {alert["labels"]["instance"] for alert in api("alerts")["alerts"]
            if alert["labels"]["alertname"] == name and state in (None, alert["state"])}


def panels():
    return json.loads((FOLDER / "dashboard.json").read_text(encoding="utf-8"))["panels"]


def panel_queries():
    """Maps each panel's title to its queries, with the variables filled in as Grafana would."""
    return {panel["title"]: [target["expr"].replace("$job", "coppice-(etcd-voters|learners|proxies)")
                             .replace("$__rate_interval", "20s") for target in panel["targets"]]
            for panel in panels() if panel["type"] != "row"}


def block(text):
    """The commands of the page's first shell example that contains `text`."""
    return next(each for each in PAGE.shell_blocks() if any(text in command for command in each))


def files_are_complete():
    """Every alert has a unit test and a row in the manual, and no two panels overlap."""
    names = re.findall(r"- alert: (\w+)", (FOLDER / "alerts.yml").read_text(encoding="utf-8"))
    tested = re.findall(r"- alertname: (\w+)", (FOLDER / "alerts_test.yml").read_text(encoding="utf-8"))
    assert set(names) == set(tested), set(names) ^ set(tested)
    documented = PAGE.table("Alerts")
    assert set(names) == set(documented), set(names) ^ set(documented)
    cells = [(x, y) for grid in (panel["gridPos"] for panel in panels())
             for x in range(grid["x"], grid["x"] + grid["w"]) for y in range(grid["y"], grid["y"] + grid["h"])]
    assert len(cells) == len(set(cells)) and max(cells)[0] < 24, "panels overlap or leave the grid"
    assert len({panel["id"] for panel in panels()}) == len(panels()), "two panels have one ID"


def rule_tests_pass(shell):
    shell.run("cp -r deploy/monitoring .")
    output = shell.run_all([*block("promtool check"), "promtool test rules monitoring/alerts_test.yml"])
    assert "rules found" in output and "FAILED" not in output, output


def prometheus_scrapes_all_tiers(shell):
    shell.await_text(shell.start(*block("--config.file")), "Server is ready")
    eventually(lambda: len(query("coppice_build_info")) == 12, 60)
    counts = dict(re.findall(r'role="(\w+)"} => (\d+)', shell.run_all(block("promtool query"))))
    assert counts == {"voter": "5", "learner": "5", "proxy": "2"}, counts


def start_load(shell, cluster):
    """Starts reads, writes, watches and a lease through the proxies, and leased reads and writes of their prefix at a
    learner. Returns the names of their logs."""
    proxies = cluster.endpoints("proxy")
    ctl = f"coppicectl --endpoints={cluster.node('l1').client}"
    common = f"--target {proxies} --duration 3600s --warmup 0s --quiet"
    commands = [f"coppice-loadgen run mixed {common} --keys 100 --preload --rate 200 "
                "--consistency linearizable,bounded,serializable",
                f"coppice-loadgen run watch {common} --prefix watched/ --keys 4 --rate 2 --watchers 40 "
                "--watch-streams 4 --watch-connections 4",
                f"etcdctl --endpoints={proxies} lock held",
                f"{ctl} read-lease add flags/; {ctl} get --consistency=leased flags/a; {ctl} put flags/a on"]
    # An election can end a generator, and a busy machine can cause one.
    return [shell.start(f"while sleep 1; do {command}; done") for command in commands]


def eventually_none(find_problems):
    becomes_true(lambda: not list(find_problems()), 60, every_s=2)
    assert_none(find_problems())


def every_panel_has_data():
    queries = panel_queries()
    eventually_none(lambda: (f"{title}: no result for {expression}" for title, expressions in queries.items()
                             for expression in expressions if not query(expression)))
    expected = {"Voters with a leader": [5], "Ready learners": [5], "Ready proxies": [2], "Alarms": [0]}
    eventually_none(lambda: (f"{title} shows {found}" for title, values in expected.items()
                             if (found := query(queries[title][0])) != values))
    eventually(lambda: min(query(queries["Reads by consistency"][0])) > 0)
    eventually(lambda: sum(query(queries["Forwarded requests per learner"][0])) > 0)
    eventually(lambda: min(query(queries["Open streams"][0])) > 0)
    eventually(lambda: any(0 < rate <= 1 for rate in query(queries["Read lease hit rate"][0])), 60)
    prefixes, holders = queries["Prefixes and holders"]
    eventually(lambda: query(prefixes) == [1] and sum(query(holders)) > 0, 60)
    watchers, subscriptions, _ = queries["Watchers and subscriptions"]
    eventually(lambda: query(watchers)[0] >= 40 > query(subscriptions)[0] > 0)


def without_exceptions(expression):
    """Cuts the expression at the first `unless` outside parentheses."""
    heads = (expression[:found.start()] for found in re.finditer(" unless ", expression))
    return next((head for head in heads if head.count("(") == head.count(")")), expression)


def every_alert_has_series():
    # The backups' series come from kube-state-metrics and node_exporter. Those of certificates need TLS.
    of_servers = [rule for rule in rules() if not re.search("BackupTooOld|Certificate", rule["name"])]
    selectors = {selector for rule in of_servers for selector in SELECTOR.findall(rule["query"])}
    assert len(selectors) > len(rules()) > 0, selectors
    eventually_none(lambda: (f"no series {selector}" for selector in selectors if not query(selector)))
    eventually_none(lambda: (f"{rule['name']}: {rule.get('lastError')}" for rule in rules() if rule["health"] != "ok"))
    # Without its threshold a rule must return something, or the labels of its operands do not match.
    for rule in of_servers:
        relaxed = without_exceptions(re.sub(r"(>|==) -?[\d.e+]+", "!= -Inf", rule["query"]))  # 0/0 passes too
        eventually_none(lambda: [] if query(f"count({relaxed})") else [f"{rule['name']}: no result for {relaxed}"])


def exposition_is_valid(cluster):
    for name in ("v1", "l1", "p1"):
        text = cluster.scrape(name).text
        done = subprocess.run(["promtool", "check", "metrics"], input=text, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=60, check=False)
        assert_none(f"{name}: {line}" for line in done.stdout.splitlines() if line and not ETCD_GAUGES.match(line))


def alerts_fire_and_resolve(cluster):
    stopped = ["v3", "v4", "v5", "l5"]
    expected = {"CoppiceNodeDown": stopped, "CoppiceNoLeader": ["v1", "v2"],
                "CoppiceLearnerStale": ["l1", "l2", "l3", "l4"], "CoppiceProxyWithoutBackends": ["p1", "p2"]}

    def quiet():
        return not any(alerting(name, None) for name in [*expected, "CoppiceVoterUnreachable"])

    eventually(quiet, ALERT_WAIT_S, every_s=1)
    cluster.stop(stopped)
    for name, nodes in expected.items():
        instances = {cluster.node(node).metrics for node in nodes}
        with contextlib.suppress(AssertionError):
            eventually(lambda: alerting(name) == instances, ALERT_WAIT_S, every_s=1)
        assert alerting(name) == instances, f"{name} fires for {alerting(name)}, not {instances}"
    assert len(alerting("CoppiceVoterUnreachable", None)) == 2
    for name in stopped:
        cluster.start(name)
    eventually(quiet, ALERT_WAIT_S, every_s=1)


@contextlib.contextmanager
def local_cluster():
    with tempfile.TemporaryDirectory(prefix="coppice-e2e-") as folder, tempfile.TemporaryDirectory() as archive:
        cluster = Cluster(folder, harness.BIN_DIR)
        cluster.create(5, 5, 2, BASE_PORT, extra={"learner": [f"--archive={archive}"]})
        try:
            for name in cluster.config["names"]:
                cluster.start(name)
            cluster.wait_ready(cluster.config["names"])
            yield cluster
        finally:
            cluster.stop(cluster.config["names"])


def with_prometheus(results):
    # The shell closes last, because it waits until nothing listens in the namespace.
    with contextlib.closing(Shell()) as shell:
        results.case("promtool accepts the configuration and passes the rule tests", rule_tests_pass, shell)
        with local_cluster() as cluster:
            load = start_load(shell, cluster)
            if not results.case("Prometheus scrapes all tiers", prometheus_scrapes_all_tiers, shell):
                return
            if not results.case("every dashboard query has data", every_panel_has_data):
                print(*(shell.read(log)[-500:] for log in load), cluster.last_lines("p1", 10), sep="\n")
            results.case("every alert finds its series", every_alert_has_series)
            results.case("promtool accepts the exposition", exposition_is_valid, cluster)
            results.case("alerts fire when nodes stop, and resolve", alerts_fire_and_resolve, cluster)


def main():
    if not namespaces.enter():
        return harness.skip_suite("namespaces are not permitted here")
    results = harness.Results()
    results.case("the rules, their tests, the manual and the dashboard are consistent", files_are_complete)
    if shutil.which("prometheus") and shutil.which("promtool"):
        with_prometheus(results)
    else:
        results.skip("the cases that need Prometheus", "it is not installed; deploy/setup.sh --all installs it")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
