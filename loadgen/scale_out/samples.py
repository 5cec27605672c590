"""What the samples of a read-scale-out run say: which are valid, how N learners compare with none, and which
goals are reached. The page and the plots are made of it."""

import statistics

from bench_env import busiest

MODES = ("linearizable", "bounded", "serializable")
MIXES = {"read-only": 1.0, "95/5": 0.95, "80/20": 0.8}  # the part of reads
PARTS = ("reads", "mixes", "puts", "haproxy", "etcd")
SATURATED = 0.9  # cores, of a process with one thread
IDLE_MIN = 0.05  # of the machine
PUTS_P99_MAX = 1.2  # with voters that help, of that without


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


def pairs(report, first, second, **wanted):
    """The two results of each round in which both are valid; `first` and `second` tell them apart."""
    found = []
    for number in sorted({s["round"] for s in matching(report, **wanted)}):
        both = [valid(matching(report, round=number, **wanted, **which)) for which in (first, second)]
        if all(both):
            found.append((both[0][0], both[1][0]))
    return found


def ratios(report, part, turn, mode, mix):
    """Requests/s with `turn` learners against none, of each valid round."""
    none = {"learners": 0, "turn": turn if part == "reads" else 0}  # mixes share one cluster without learners
    return [rate(a) / rate(b) for a, b in pairs(report, {"learners": turn}, none, part=part, mode=mode, mix=mix)]


def wanted_ratio(part, learners):
    """All nodes have the same cap, so N learners beside 5 voters could bring (5 + N) / 5. A tenth of what the
    nodes could do may be lost, and one learner, or any with writes, must only cost nothing."""
    return (4.5 + 0.9 * learners) / 5 if part == "reads" and learners > 1 else 1.0


def spread(values, form="{:.2f}x"):
    if not values:
        return "-"
    low, middle, high = (form.format(f(values)) for f in (min, statistics.median, max))
    return f"{middle} ({low} to {high})" if len(values) > 1 else middle


class Goal:
    """One line of the table. `values`: of the valid rounds out of `rounds`."""

    def __init__(self, what, must, values, rounds, good):
        self.what, self.must, self.values, self.rounds = what, must, values, rounds
        self.valid = 2 * len(values) > rounds
        self.reached = self.valid and good(statistics.median(values))

    def row(self):
        verdict = "yes" if self.reached else "**no**" if self.valid else "**not valid**"
        of = f"{len(self.values)} of {self.rounds}"
        return f"| {self.what} | {self.must} | {spread(self.values)} | {of} | {verdict} |"


def bounded_goal(report, mix):
    """Bounded reads in a mix against linearizable ones of the same round and turn, with learners and without."""
    turns = {(s["turn"], s["learners"]) for s in matching(report, part="mixes", mix=mix)}
    both = [pair for turn, learners in sorted(turns)
            for pair in pairs(report, {"mode": "bounded"}, {"mode": "linearizable"}, part="mixes", mix=mix, turn=turn,
                              learners=learners)]
    return Goal(f"{mix}, with learners and without: bounded reads against linearizable ones", "1.00x",
                [rate(a) / rate(b) for a, b in both], len(matching(report, part="mixes", mix=mix, mode="bounded")),
                lambda got: got >= 1)


def goals(report):
    found = []
    keys = dict.fromkeys((s["part"], s["mix"], s["mode"], s["turn"]) for s in report["samples"]
                         if s["part"] in ("reads", "mixes") and s["turn"])
    for part, mix, mode, turn in sorted(keys, key=lambda k: (list(MIXES).index(k[1]), MODES.index(k[2]))):
        must = wanted_ratio(part, turn)
        rounds = len({s["round"] for s in matching(report, part=part)})
        found.append(Goal(f"{mix}, {mode}: {turn} learner{'s' * (turn > 1)} against none", f"{must:.2f}x",
                          ratios(report, part, turn, mode, mix), rounds, lambda got, must=must: got >= must))
    found += [bounded_goal(report, mix) for mix in MIXES if matching(report, part="mixes", mix=mix, mode="bounded")]
    puts = matching(report, part="puts")
    if puts:
        both = pairs(report, {"readers": "all"}, {"readers": "learners"}, part="puts")
        found.append(Goal("p99 of puts at a third of their peak rate: all nodes serve reads, relative to "
                          "learners only", f"at most {PUTS_P99_MAX:.1f}x",
                          [p99_ms(a) / p99_ms(b) for a, b in both], len({s["round"] for s in puts}),
                          lambda got: got <= PUTS_P99_MAX))
    return found
