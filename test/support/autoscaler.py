"""The algorithm of Kubernetes' HorizontalPodAutoscaler for one CPU utilization target, with its default settings."""

import math

SYNC_PERIOD_S = 15
TOLERANCE = 0.1
DEFAULT_WINDOW_S = {"scaleUp": 0, "scaleDown": 300}


class Autoscaler:
    """Autoscaler turns CPU samples into numbers of replicas. It has no clock and no I/O."""

    def __init__(self, spec, request_cores):
        """`spec` is that of an autoscaling/v2 object that has policies for both directions."""
        metric, = spec["metrics"]
        assert metric["resource"]["name"] == "cpu"
        assert all(rules.keys() <= {"policies", "stabilizationWindowSeconds"} for rules in spec["behavior"].values())
        self.spec, self.request_cores = spec, request_cores
        self.target_percent = metric["resource"]["target"]["averageUtilization"]
        self.recommendations = []  # (time, replicas)
        self.changes = []  # (time, replicas added or, if negative, removed)

    def step(self, now_s, cores):
        """Returns the new number of replicas. `cores` has each pod's use, or None if it was not ready throughout."""
        current = len(cores)
        self.recommendations = self.recommendations or [(now_s, current)]
        self.recommendations.append((now_s, self._recommend(cores)))
        wanted = min(max(current, min(self._window(now_s, "scaleUp"))), max(self._window(now_s, "scaleDown")))
        most = max(current, *map(math.ceil, self._limits(now_s, current, "scaleUp", 1)))
        least = min(current, *map(math.floor, self._limits(now_s, current, "scaleDown", -1)))
        wanted = max(min(wanted, most, self.spec["maxReplicas"]), least, self.spec["minReplicas"])
        if wanted != current:
            self.changes.append((now_s, wanted - current))
        return wanted

    def ratio(self, cores):
        """The pods' average use, as a multiple of the target."""
        return int(100 * sum(cores) / (len(cores) * self.request_cores)) / self.target_percent

    def _recommend(self, cores):
        counted = [each for each in cores if each is not None]
        if not counted:
            return len(cores)
        ratio = self.ratio(counted)
        if ratio > 1:  # Unready pods count as idle, which can cancel the increase but not reverse it.
            counted = [each or 0 for each in cores]
            ratio = max(1, self.ratio(counted))
        return len(cores) if 1 - TOLERANCE <= ratio <= 1 + TOLERANCE else math.ceil(ratio * len(counted))

    def _window(self, now_s, direction):
        length_s = self.spec["behavior"][direction].get("stabilizationWindowSeconds", DEFAULT_WINDOW_S[direction])
        *earlier, (_, latest) = self.recommendations
        return [latest] + [replicas for time_s, replicas in earlier if time_s > now_s - length_s]

    def _limits(self, now_s, current, direction, sign):
        for policy in self.spec["behavior"][direction]["policies"]:
            start = current - sum(change for time_s, change in self.changes if time_s > now_s - policy["periodSeconds"])
            yield start + sign * policy["value"] * {"Pods": 1, "Percent": start / 100}[policy["type"]]
