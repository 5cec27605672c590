"""What the samples of a read-scale-out run say, and which are valid. The page and the plots are made of it."""

from measure.clients import busiest

MODES = ("linearizable", "bounded", "serializable")
MIXES = {"read-only": 1.0, "95/5": 0.95, "80/20": 0.8}  # the part of reads
PARTS = ("reads", "mixes", "puts", "haproxy", "etcd")
SATURATED = 0.9  # cores, of a process with one thread
IDLE_MIN = 0.05  # of the machine


def problems(result):
    """Why a sample does not say what it should; empty if it does."""
    found = []
    for field, what in (("errors", "errors"), ("wrong", "wrong replies")):
        if count := sum(series[field] for series in result["series"]):
            found.append(f"{count:,} {what}")
    if any(s["missing"] for s in result["series"]):
        found.append("keys were missing")
    for name, what in (("loadgen", "load generator"), ("proxy", "proxy"), ("haproxy", "HAProxy")):
        if busiest(result, name) > SATURATED:
            found.append(f"{what} near saturation")
    if result["machine_idle"] < IDLE_MIN:
        found.append("machine near saturation")
    return found + (problems(result["reads"]) if "reads" in result else [])


def matching(report, **wanted):
    return [s for s in report["samples"] if all(s.get(k) == v for k, v in wanted.items())]


def valid(samples):
    """The results of those that are."""
    return [s["result"] for s in samples if s["result"] and not problems(s["result"])]


def rate(result):
    return result["requests_per_s"]


def p99_ms(result):
    """Of the puts."""
    return next(s["latency_us"]["p99"] for s in result["series"] if s["name"] == "put") / 1000
