package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

var (
	epoch = time.Unix(0, 0)
	a2    = change{"/d/a", version{mod: 2, create: 2, count: 1, digest: 21}}
	b3    = change{"/d/b", version{mod: 3, create: 3, count: 1, digest: 31}}
	a4    = change{"/d/a", version{mod: 4, create: 2, count: 2, digest: 41}}
	b5    = change{"/d/b", version{mod: 5}}
	a6    = change{"/d/a", version{mod: 6, create: 2, count: 3, digest: 61}} // not yet in the history
	keyA  = scope{key: "/d/a"}
	all   = scope{"/d/", true}
)

func writesOf(c change, expect int64) []write { return []write{{c.key, c.digest, expect}} }

func perform(c *checker, changes ...change) {
	for _, next := range changes {
		c.announce(writesOf(next, anyRevision))
		c.commit([]change{next}, epoch)
	}
}

func summaryOf(changes ...change) (s summary) {
	for _, c := range changes {
		s.add(c)
	}
	return s
}

func contenders(c *checker) {
	c.commit([]change{{"/locks/x/first", version{mod: 6, create: 6, count: 1}}}, epoch)
	c.commit([]change{{"/locks/x/second", version{mod: 7, create: 7, count: 1}}}, epoch)
	c.commit([]change{{"/locks/x/first", version{mod: 8}}}, epoch)
}

func expireAfter(c *checker, lifetime time.Duration) {
	c.renewed(9, epoch.Add(5*time.Second))
	perform(c, change{"/e", version{mod: 6, create: 6, count: 1, lease: 9, digest: 1}})
	if c.expired(9) {
		c.fail("the key is still there")
	}
	c.commit([]change{{"/e", version{mod: 7}}}, epoch.Add(lifetime))
	if !c.expired(9) {
		c.fail("the key is gone")
	}
}

// Each history continues a2, b3, a4, b5. An empty `want` means that it is correct.
var histories = []struct {
	name, want string
	then       func(*checker)
}{
	{"current read", "", func(c *checker) { c.read("r", "n", keyA, c.floor(), 5, summaryOf(a4)) }},
	{"stale linearizable read", "stale", func(c *checker) { c.read("r", "n", keyA, c.floor(), 3, summaryOf(a2)) }},
	{"read behind an earlier read", "stale", func(c *checker) {
		c.read("r", "n", keyA, 0, 6, summaryOf(a6))
		c.read("r", "n", keyA, c.floor(), 5, summaryOf(a4))
	}},
	{"old read within its bound", "", func(c *checker) { c.read("r", "n", keyA, 3, 3, summaryOf(a2)) }},
	{"old read beyond its bound", "stale", func(c *checker) { c.read("r", "n", keyA, 4, 3, summaryOf(a2)) }},
	{"value newer than the header", "wrong data", func(c *checker) { c.read("r", "n", keyA, 0, 3, summaryOf(a4)) }},
	{"wrong read ahead of the model", "wrong data", func(c *checker) {
		c.read("r", "n", keyA, 0, 6, summaryOf(a4))
		perform(c, a6)
	}},
	{"leased read with an old header", "", func(c *checker) { c.leasedRead("n", keyA, 5, 4, summaryOf(a4)) }},
	{"leased read with an old value", "wrong data", func(c *checker) { c.leasedRead("n", keyA, 5, 3, summaryOf(a2)) }},
	{"complete list", "", func(c *checker) { c.read("r", "n", all, 0, 4, summaryOf(a4, b3)) }},
	{"list without a key", "wrong data", func(c *checker) { c.read("r", "n", all, 0, 4, summaryOf(a4)) }},
	{"list with a deleted key", "wrong data", func(c *checker) { c.read("r", "n", all, 0, 5, summaryOf(a4, b3)) }},
	{"list of two revisions", "wrong data", func(c *checker) { c.read("r", "n", all, 0, 3, summaryOf(a4, b3)) }},

	{"acknowledged write", "", func(c *checker) { c.acknowledged("n", writesOf(a4, 2), 3, 4) }},
	{"lost write", "lost write", func(c *checker) {
		c.acknowledged("n", []write{{"/d/a", 99, anyRevision}}, 5, 6)
		perform(c, a6)
	}},
	{"write ordered before its start", "before it began", func(c *checker) { c.acknowledged("n", writesOf(a4, 2), 4, 4) }},
	{"write from nowhere", "no client", func(c *checker) { c.commit([]change{a6}, epoch) }},
	{"deletion from nowhere", "no client", func(c *checker) { c.commit([]change{{"/d/a", version{mod: 6}}}, epoch) }},
	{"write applied twice", "no client", func(c *checker) { c.commit([]change{{"/d/a", version{6, 2, 3, 0, 41}}}, epoch) }},
	{"false comparison applied", "no client", func(c *checker) {
		c.announce(writesOf(a6, 2))
		c.commit([]change{a6}, epoch)
	}},
	{"refused and then applied", "no client", func(c *checker) {
		c.announce(writesOf(a6, 4))
		c.refused("n", writesOf(a6, 4))
		c.commit([]change{a6}, epoch)
	}},
	{"applied and then refused", "was applied", func(c *checker) { c.refused("n", writesOf(a4, anyRevision)) }},
	{"skipped version", "cannot follow", func(c *checker) { perform(c, change{"/d/a", version{6, 2, 4, 0, 61}}) }},
	{"skipped revision", "got revision 7", func(c *checker) { perform(c, change{"/d/a", version{7, 2, 3, 0, 61}}) }},

	{"resumed watch", "", func(c *checker) { c.watched("n", "/d/", 2, []event{{b3, nil}, {a4, &a2.version}}) }},
	{"gap in a watch", "events in", func(c *checker) { c.watched("n", "/d/", 2, []event{{a4, &a2.version}}) }},
	{"repeated event", "events in", func(c *checker) { c.watched("n", "/d/", 3, []event{{b3, nil}}) }},
	{"reordered events", "instead of", func(c *checker) {
		c.watched("n", "/d/", 1, []event{{b3, nil}, {a2, nil}, {a4, &a2.version}})
	}},
	{"wrong prev_kv", "prev_kv", func(c *checker) { c.watched("n", "/d/", 3, []event{{a4, &b3.version}}) }},
	{"missing prev_kv", "prev_kv", func(c *checker) { c.watched("n", "/d/", 3, []event{{a4, nil}}) }},
	{"compacted prev_kv", "", func(c *checker) {
		c.compacting(4)
		c.watched("n", "/d/", 3, []event{{a4, nil}})
		c.reportedCompacted("n", 3)
	}},
	{"compacted too much", "is compacted", func(c *checker) { c.compacting(4); c.reportedCompacted("n", 4) }},

	{"lock handed over", "", func(c *checker) {
		contenders(c)
		c.held("n", "/locks/x/first", 7)
		c.held("n", "/locks/x/second", 8)
	}},
	{"two holders", "held a lock", func(c *checker) { contenders(c); c.held("n", "/locks/x/second", 7) }},
	{"former holder", "held a lock", func(c *checker) { contenders(c); c.held("n", "/locks/x/first", 8) }},
	{"lease expires in time", "", func(c *checker) { expireAfter(c, 6*time.Second) }},
	{"lease expires early", "early", func(c *checker) { expireAfter(c, 4*time.Second) }},
}

func TestCheckerFindsExactlyThePlantedFaults(t *testing.T) {
	for _, history := range histories {
		c := newChecker(100)
		perform(c, a2, b3, a4, b5)
		history.then(c)
		_, violations := c.report()
		if found := strings.Join(violations, "; "); (found == "") != (history.want == "") || !strings.Contains(found, history.want) {
			t.Errorf("%s: want %q, found %q", history.name, history.want, found)
		}
	}
}

func TestCheckerForgetsWhatLeavesItsWindow(t *testing.T) {
	const window = 10
	c := newChecker(window)
	perform(c, a2)
	for i := int64(1); i <= 1000; i++ {
		key, revision := fmt.Sprint("/d/", i), 3*i
		c.announce([]write{{key, 7, anyRevision}}) // its outcome stays unknown
		perform(c, change{key, version{revision, revision, 1, 0, 1}}, change{key, version{mod: revision + 1}},
			change{"/d/hot", version{revision + 2, 5, i, 0, 1}})
	}
	held := len(c.model.log) + len(c.announced)
	for _, versions := range c.model.directories["/d/"] {
		held += 1 + len(versions)
	}
	c.read("r", "n", keyA, 0, c.model.oldest(), summaryOf(a2))
	if held > 4*window || len(c.violations) > 0 {
		t.Fatalf("%d items are held; violations: %v", held, c.violations)
	}
	if c.read("r", "n", keyA, 0, 2, summaryOf(a2)); len(c.violations) == 0 {
		t.Error("a read from before the window passed unchecked")
	}
}
