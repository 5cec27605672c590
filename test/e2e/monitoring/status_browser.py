#!/usr/bin/python3
"""The status page in headless Chromium. Skips if Chromium is not installed."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request

import harness
import status_mock
from harness import LOADGEN
from support import browser
from support.status_setup import HOSTILE, ODD_PREFIX_SHOWN, ODD_USER_SHOWN, add_odd_user, auth_flags, enable_auth

ROWS = """(() => {
  const labels = [...document.querySelectorAll('#nodes th')].map((cell) => cell.textContent);
  return [...document.querySelectorAll('#nodes tbody tr')].map((row) =>
    Object.fromEntries([...row.cells].map((cell, i) => [labels[i], cell.textContent])));
})()"""
OVERLAPS = """(() => {
  const boxes = [...document.querySelectorAll('#topology .frame')].map((frame) => frame.getBoundingClientRect());
  const meet = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  return boxes.filter((a) => boxes.some((b) => a !== b && meet(a, b))).length;
})()"""


def eventually(predicate):
    return harness.eventually(predicate, timeout_s=90, every_s=0.3)


def rows(page):
    return {row["Name"]: row for row in page.evaluate(ROWS)}


def page_data(node, token=""):
    request = urllib.request.Request(f"http://{node.metrics}/ui/data", b"", {"Authorization": token})
    with urllib.request.urlopen(request, timeout=10) as reply:
        return json.load(reply)


def is_refused(node, token):
    try:
        return not page_data(node, token)
    except urllib.error.HTTPError as error:
        return error.code == 401


def share(page, name):
    return float(rows(page).get(name, {}).get("Share", "").strip("%–") or 0)


def assert_clean(page, address):
    assert page.requests and all(url.startswith(f"http://{address}/ui") for url in page.requests), page.requests
    assert not page.errors, page.errors


@contextlib.contextmanager
def reads(cluster):
    command = [LOADGEN, "run", "mixed", "--target", cluster.endpoints("proxy"),
               "--keys=100", "--preload", "--rate=300", "--duration=600s", "--quiet"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as load:
        try:
            yield
        finally:
            load.kill()


def computations_are_right(page):
    with status_mock.serve(lambda: status_mock.made_up_report(1)) as url, \
            open(os.path.join(harness.ROOT, "test/e2e/monitoring/status_model_test.js"), encoding="utf-8") as test:
        page.open(url)
        eventually(lambda: rows(page))
        failures = page.evaluate(f"({test.read()})()")
    assert not failures, failures


def the_busiest_write_stage_is_shown(page):
    def report():
        made = status_mock.made_up_report(1)
        made["nodes"][0]["figures"]["load"] = {"core": 40, "engine": 98, "cpu": 75, "write_stage": "engine"}
        return made

    with status_mock.serve(report) as url:
        page.open(url)
        eventually(lambda: rows(page).get("v1", {}).get("Busy") == "75%")
        assert [rows(page)[name]["Write stage"] for name in ("v1", "v2", "p1")] == ["engine 98%", "–", "–"]


def a_healthy_leader_does_not_look_unreachable(page):
    def report():
        made = status_mock.made_up_report(1)
        for index, level in ((1, "error"), (-1, "warning")):
            made["nodes"][index].update(contact="unreachable", status="unreachable", level=level)
        return made

    with status_mock.serve(report) as url:
        page.open(url)
        eventually(lambda: page.texts("#topology .node.warning"))
        colours = [page.evaluate(f"getComputedStyle(document.querySelector('.node.{kind} .frame')).stroke")
                   for kind in ("leader", "warning", "error")]
    assert len(set(colours)) == 3, colours


def a_new_learner_appears_and_takes_load(page, cluster):
    page.open(f"http://{cluster.node('p1').metrics}/ui/")
    with reads(cluster):
        eventually(lambda: sum(share(page, name) for name in ("v1", "v2", "v3")) > 90)
        assert len(page.texts("#topology .node.leader")) == 1 and not page.texts("#topology .node.learner")
        cluster.start(cluster.add("l"))
        eventually(lambda: share(page, "l1") > 20)
        eventually(lambda: [text[-1] for text in page.texts("#bottleneck .number")] == ["%"] * 5)
        learner = rows(page)["l1"]
        assert learner["Upstream"] in ("v1", "v2", "v3") and learner["Version"][0].isdigit(), learner
        assert page.texts("#topology .node.learner .name") == ["l1"]
        assert page.evaluate("document.querySelector('#charts .linearizable .line').getTotalLength()") > 0
    assert_clean(page, cluster.node("p1").metrics)


def a_hostile_name_stays_text(page, cluster):
    cluster.config["extra"]["learner"] = ["--name", HOSTILE]
    name = cluster.add("l")
    cluster.start(name)
    cluster.wait_ready([name])
    page.open(f"http://{cluster.node(name).metrics}/ui")
    eventually(lambda: rows(page).get(HOSTILE, {}).get("Status") == "ready")
    assert "<img src=x" in page.texts("#identity")[0]
    assert page.evaluate("[window.hacked ?? 0, document.images.length, document.scripts.length]") == [0, 1, 1]
    assert_clean(page, cluster.node(name).metrics)


def a_crash_is_told_from_a_stop(page, cluster):
    cluster.kill("l1")
    cluster.stop(["l2"])
    eventually(lambda: not {"l1", HOSTILE} & {node["name"] for node in page_data(cluster.node("v3"))["nodes"]})
    page.open(f"http://{cluster.node('p1').metrics}/ui")
    eventually(lambda: page.texts(".problem.warning strong") == ["1 node lost"])
    events = page.texts("#events .status")
    assert {"l1 joined as a learner", "l1, a learner, left without a clean stop"} <= set(events), events
    assert sum(text.endswith("a learner, was stopped") for text in events) == 1, events
    assert page.texts("#quorum .value") == ["1"] and page.texts("#size .value")[0].endswith("%")
    assert_clean(page, cluster.node("p1").metrics)


def a_hung_voter_is_not_live_and_its_outage_stays(page, cluster):
    """The voter that has run longest hangs, and so misses its own outage."""
    voters = [node for node in page_data(cluster.node("v1"))["nodes"] if node["role"] == "voter"]
    name = min(voters, key=lambda node: node["figures"]["started_us"])["name"]
    other = cluster.node("v2" if name == "v1" else "v1")
    page.open(f"http://{cluster.node(name).metrics}/ui")
    eventually(lambda: "Live" in page.texts("#connection .status"))
    page.evaluate("AbortSignal.timeout = () => undefined")  # the page must not wait for its request to fail
    cluster.signal(name, signal.SIGSTOP)
    try:
        eventually(lambda: "Disconnected" in page.texts("#connection .status"))
        eventually(lambda: any((event["kind"], event["name"]) == (8, name) for node in page_data(other)["nodes"]
                               for event in node.get("figures", {}).get("events", [])))
    finally:
        cluster.signal(name, signal.SIGCONT)
    cluster.wait_ready([name])
    eventually(lambda: "Live" in page.texts("#connection .status")
               and f"since {name} started" in page.texts("#events")[0]
               and all(f"{name}, a voter, became {what}" in page.texts("#events")[0]
                       for what in ("unreachable", "reachable again")))


def a_phone_keeps_the_names_in_view(page):
    with status_mock.serve(lambda: status_mock.made_up_report(5)) as url:
        page.resize(375, 700)
        try:
            page.open(url)
            eventually(lambda: rows(page))
            assert page.evaluate("""(() => {
              const box = document.getElementById('nodes'), name = box.querySelector('td');
              box.scrollIntoView();
              box.scrollLeft = box.scrollWidth;
              const {x, y, width, height} = name.getBoundingClientRect();
              return box.scrollLeft > 0 && document.elementFromPoint(x + width / 2, y + height / 2) === name;
            })()""")
        finally:
            page.resize(1360, 900)


def a_phone_tells_pods_apart(page):
    def report():
        made = status_mock.made_up_report(1)
        for node, suffix in zip(made["nodes"], ("x2k9q", "m4wmw")):
            node["name"] = "coppice-proxy-7d5c8b6f94-" + suffix
        return made

    with status_mock.serve(report) as url:
        page.resize(375, 700)
        try:
            page.open(url)
            eventually(lambda: "coppice-proxy-7d5c8b6f94-m4wmw" in rows(page))
            assert page.evaluate("""[...document.querySelectorAll('#nodes td:first-child')].every(
                (cell) => cell.scrollWidth <= cell.clientWidth && cell.clientWidth < innerWidth / 2)""")
        finally:
            page.resize(1360, 900)


def an_outage_is_explained(page, cluster):
    page.open(f"http://{cluster.node('v3').metrics}/ui")
    eventually(lambda: rows(page))
    for name in ("v1", "v2"):
        cluster.kill(name)
    eventually(lambda: "No leader1 of 3 voters answering; a quorum is 2." in page.texts(".problem"))
    assert rows(page)["v1"]["Status"] == "unreachable"
    eventually(lambda: {f"{name}, a voter, became unreachable" for name in ("v1", "v2")}
               <= set(page.texts("#events .status")))
    cluster.kill("v3")
    eventually(lambda: "No current data" in page.texts(".problem strong"))
    assert_clean(page, cluster.node("v3").metrics)


def a_login_shows_the_data(page):
    with harness.coppice(1, extra=auth_flags()) as cluster:
        enable_auth(cluster)
        page.open(f"http://{cluster.node('v1').metrics}/ui")
        eventually(lambda: page.texts("#login"))
        for password, outcome in (("wrong", lambda: "authentication failed" in page.texts("#login")[0]),
                                  ("secret", lambda: page.texts("#nodes td"))):
            assert not rows(page)
            page.type("[name=user]", "viewer")
            page.type("[name=password]", password)
            page.click("#login button")
            eventually(outcome)
        assert "root role" in page.texts("#top")[0]
        copied = page.evaluate("sessionStorage.getItem('token')")
        assert not is_refused(cluster.node("v1"), copied)
        page.click("#logout")
        assert page.texts("#login") and not page.texts("#nodes td")
        eventually(lambda: is_refused(cluster.node("v1"), copied))

        write_oddly = add_odd_user(cluster)
        page.type("[name=user]", "root")
        page.type("[name=password]", "secret")
        page.click("#login button")

        def odd_names_are_listed():
            write_oddly()
            return {ODD_USER_SHOWN, ODD_PREFIX_SHOWN} <= set(page.texts("#top-users .label, #top-prefixes .label"))
        eventually(odd_names_are_listed)
        assert page.evaluate("[window.hacked ?? 0, document.images.length]") == [0, 1]
        page.click("#logout")
        assert "onerror" not in page.evaluate("document.body.textContent")
        assert_clean(page, cluster.node("v1").metrics)


def a_hundred_learners_stay_usable(page):
    with status_mock.serve(lambda: status_mock.made_up_report(100)) as url:
        page.open(url)
        eventually(lambda: page.texts("#bottleneck .value") == ["Learners"])
        assert page.texts("#bottleneck .muted") == ["Limited by the learners (90% busy): add a learner."]
        assert page.texts("#bottleneck .number") == ["40%", "90%", "20%", "–", "10%"]
        assert len(page.texts("#topology .node.learner")) == 100 and page.evaluate(OVERLAPS) == 0
        size = page.evaluate("(({scrollWidth, clientWidth, clientHeight}) => [scrollWidth - clientWidth, clientHeight])"
                             "(document.getElementById('topology'))")
        assert size[0] == 0 and size[1] < 900, size
        page.type("#filter", "l10")
        assert list(rows(page)) == ["l10", "l100"]
        page.click("#topology .node.leader")
        assert page.texts("#nodes .selected td")[0] == "v1" and len(rows(page)) == 109
        backgrounds = set()
        for scheme in ("dark", "light"):
            page.set_scheme(scheme)
            backgrounds.add(page.evaluate("getComputedStyle(document.documentElement).backgroundColor"))
        assert len(backgrounds) == 2 and not page.errors, (backgrounds, page.errors)


def read_leases_show_while_prefixes_are_marked(page):
    prefixes = 0

    def report():
        made_up = status_mock.made_up_report(6, prefixes)
        next(node for node in made_up["nodes"] if node["id"] == "l4")["name"] = HOSTILE
        return made_up

    def holders():
        return page.evaluate("document.querySelectorAll('#topology .holder').length")

    def assert_absent():
        eventually(lambda: rows(page) and not page.texts("#read-leases"))
        assert "Read leases" not in rows(page)["l1"] and holders() == 0

    with status_mock.serve(report) as url:
        page.open(url)
        assert_absent()
        prefixes = 3
        eventually(lambda: page.texts("#read-leases b") == ["3", "2 s", "90%", "2"])
        assert "2 holders: <img src=x" in page.texts("#read-leases")[0] and holders() == 2
        held = {name: row["Read leases"] for name, row in rows(page).items()}
        assert [held[name] for name in ("l1", HOSTILE, "l2", "v1", "p1")] == ["3", "3", "0", "0", "–"], held
        eventually(lambda: page.evaluate("document.querySelectorAll('#charts .leased .line').length") == 2)
        assert page.evaluate("[window.hacked ?? 0, document.images.length]") == [0, 1]
        prefixes = 0
        assert_absent()
        assert not page.errors, page.errors


def etcd_is_the_root_while_attached(page):
    etcd = "following"

    def top(selector):
        return page.evaluate(f"document.querySelector('#topology .node{selector}').getBoundingClientRect().top")

    with status_mock.serve(lambda: status_mock.made_up_report(1, etcd=etcd)) as url:
        page.open(url)
        eventually(lambda: page.texts(".node.source.ok text") == ["etcd", "mode following", "lag 1.5 ms · 3 rev."])
        assert top(".source") < top(".leader") and page.evaluate(OVERLAPS) == 0 and not page.texts(".problem")
        for etcd, title in (("unreachable", "etcd unreachable"), ("diverged", "Diverged from etcd")):
            eventually(lambda: page.texts(".problem.error strong") == [title])
            assert etcd in page.texts(".node.source.error")[0]
        etcd = "own"
        eventually(lambda: not page.texts(".source") and not page.texts(".problem"))
        assert not page.errors, page.errors


def trouble_is_ranked_and_the_top_lists_sort(page):
    down, problems, top = [], [], {}

    def report():
        made_up = status_mock.add_load(status_mock.made_up_report(3), HOSTILE)
        for node in made_up["nodes"]:
            if node["id"] in down:
                node.update(contact="unreachable", status="unreachable", level="warning")
                del node["state"], node["figures"]
        made_up["problems"] += problems
        return made_up | top

    with status_mock.serve(report) as url:
        page.open(url)
        eventually(lambda: page.texts("#quorum .value, #size .value, #memory .value") == ["2", "50%", "29%"])
        assert page.texts(".problem.warning strong") == ["1 node lost"]
        assert page.texts("#events .status")[1:] == [
            "Alarm NOSPACE was cleared", "Alarm NOSPACE was raised", "v1 was elected leader in term 2"]
        assert page.texts("#top-users .label") == ["etl", "(anonymous)"]
        page.click("#top .choice button:nth-child(2)")
        assert page.texts("#top-prefixes .label")[0].startswith(HOSTILE[:20])
        assert page.evaluate("[window.hacked ?? 0, document.images.length]") == [0, 1]
        page.click(".problem button")
        down.append("l2")
        problems.append(status_mock.problem("warning", "1 node unreachable", "l2"))
        eventually(lambda: page.texts(".problem.warning strong") == ["1 node unreachable"])
        assert not page.texts(".problem.error")
        down.extend(["v4", "v5"])
        problems.append(status_mock.problem("error", "2 voters down", "v4, v5.", "One more failure stops writes."))
        eventually(lambda: page.texts(".problem.error") == ["2 voters downv4, v5. One more failure stops writes."])
        size = page.evaluate("[innerWidth, innerHeight]")
        page.resize(360, 740)
        eventually(lambda: page.evaluate("innerWidth == 360 && document.documentElement.scrollWidth <= 360"))
        page.resize(*size)
        for reason, advice in (("root", "root role"), ("flag", "--ui-show-names")):
            top["top"] = {"hidden": reason}
            eventually(lambda: advice in page.texts("#top")[0])
        assert not page.errors, page.errors


def main():
    if browser.PROGRAM is None:
        return harness.skip_suite("chromium is not installed; deploy/setup.sh --all installs it")
    results = harness.Results()
    with browser.chromium() as page:
        for case in (computations_are_right, a_hundred_learners_stay_usable, read_leases_show_while_prefixes_are_marked,
                     etcd_is_the_root_while_attached, trouble_is_ranked_and_the_top_lists_sort,
                     the_busiest_write_stage_is_shown, a_healthy_leader_does_not_look_unreachable,
                     a_phone_keeps_the_names_in_view, a_phone_tells_pods_apart, a_login_shows_the_data):
            results.case(case.__name__, case, page)
        with harness.coppice(3, 0, 1) as cluster:
            for case in (a_new_learner_appears_and_takes_load, a_hostile_name_stays_text, a_crash_is_told_from_a_stop,
                         a_hung_voter_is_not_live_and_its_outage_stays, an_outage_is_explained):
                results.case(case.__name__, case, page, cluster)
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
