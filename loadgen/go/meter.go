package main

import (
	"errors"
	"maps"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const errorKindsMax = 20

// lagSeries times the requests of watch-delay a second way, so it adds none to the totals.
const lagSeries = "watch-lag"

// untimedSeries has no latencies.
const untimedSeries = "untimed"

type series struct {
	Name      string           `json:"name"`
	OK        int              `json:"ok"`
	PerSecond float64          `json:"per_s"`
	Errors    int              `json:"errors"`
	Wrong     int              `json:"wrong"`
	Missing   int              `json:"missing"` // always 0: a missing key counts as wrong
	LatencyUs map[string]int64 `json:"latency_us"`
	latencies map[int64]int    // how many requests took each number of microseconds
}

type cpuUse struct {
	Name         string  `json:"name"`
	CPUUs        float64 `json:"cpu_us"`
	UsPerRequest float64 `json:"us_per_request"`
	Cores        float64 `json:"cores"`
	Incomplete   bool    `json:"incomplete"` // the process exited
}

func usedIn(seconds float64, requests int, name string, used time.Duration) cpuUse {
	us := float64(used.Microseconds())
	return cpuUse{Name: name, CPUUs: us, UsPerRequest: us / float64(max(requests, 1)), Cores: us / seconds / 1e6}
}

type errorCount struct {
	Message string `json:"message"`
	Count   int    `json:"count"`
}

type result struct {
	Seconds           float64      `json:"seconds"`
	RequestsPerSecond float64      `json:"requests_per_s"`
	LongestGapSeconds float64      `json:"longest_gap_s"` // without a successful request
	Bad               int          `json:"bad"`
	Series            []*series    `json:"series"`
	Errors            []errorCount `json:"errors"`
	CPU               []cpuUse     `json:"cpu"`
	Caches            *cacheCounts `json:"caches,omitempty"`
}

// A meter counts the requests that succeed between begin and end, and the CPU time of that period.
// Errors and wrong replies count at any time. It is safe for concurrent use.
type meter struct {
	processes []process
	untimed   atomic.Int64 // the successes of untimedLoop, which cannot afford the mutex

	mutex         sync.Mutex // guards the rest
	measuring     bool
	began, ended  time.Time
	lastSuccess   time.Time
	longestGap    time.Duration
	before, after []time.Duration
	series        map[string]*series
	errors        map[string]int
}

func newMeter(servers []process) *meter {
	return &meter{processes: append(slices.Clone(servers), process{"loadgen", os.Getpid()}),
		series: map[string]*series{}, errors: map[string]int{}}
}

// cpuTime reads the CPU clock of a process, as clock_getcpuclockid(3) names it. It returns -1 if
// there is no such process.
func cpuTime(pid int) time.Duration {
	var now syscall.Timespec
	clock := ^pid<<3 | 2
	if _, _, err := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0); err != 0 {
		return -1
	}
	return time.Duration(now.Nano())
}

func (m *meter) cpuTimes() (times []time.Duration) {
	for _, p := range m.processes {
		times = append(times, cpuTime(p.pid))
	}
	return times
}

func (m *meter) begin() {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.measuring, m.began, m.before = true, time.Now(), m.cpuTimes()
	m.lastSuccess = m.began
	m.untimed.Store(0)
}

func (m *meter) closeGap() {
	now := time.Now()
	m.lastSuccess, m.longestGap = now, max(m.longestGap, now.Sub(m.lastSuccess))
}

func (m *meter) end() {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.measuring, m.ended, m.after = false, time.Now(), m.cpuTimes()
	m.closeGap()
	if count := m.untimed.Load(); count > 0 {
		m.series[untimedSeries] = &series{Name: untimedSeries, OK: int(count)}
	}
}

func (m *meter) add(name string, latency time.Duration, err error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if err == nil && !m.measuring {
		return
	}
	s := m.series[name]
	if s == nil {
		s = &series{Name: name, latencies: map[int64]int{}}
		m.series[name] = s
	}
	switch {
	case err == nil:
		s.OK++
		m.closeGap()
		s.latencies[latency.Microseconds()]++
		return
	case errors.Is(err, errWrong):
		s.Wrong++
	default:
		s.Errors++
	}
	if message := err.Error(); len(m.errors) < errorKindsMax || m.errors[message] > 0 {
		m.errors[message]++
	}
}

// quantiles returns, for each fraction, the lowest latency that covers that fraction of requests.
func (s *series) quantiles() map[string]int64 {
	sorted := slices.Sorted(maps.Keys(s.latencies))
	found := map[string]int64{}
	for name, fraction := range map[string]float64{"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999, "max": 1} {
		found[name] = 0
		left := int(math.Ceil(fraction * float64(s.OK)))
		for _, latency := range sorted {
			if left -= s.latencies[latency]; left <= 0 {
				found[name] = latency
				break
			}
		}
	}
	return found
}

func (m *meter) result() *result {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	r := &result{Seconds: m.ended.Sub(m.began).Seconds(), LongestGapSeconds: m.longestGap.Seconds(), Errors: []errorCount{}}
	ok := 0
	for _, name := range slices.Sorted(maps.Keys(m.series)) {
		s := new(series)
		*s = *m.series[name] // late replies of an open loop still change the original
		s.PerSecond, s.LatencyUs = float64(s.OK)/r.Seconds, s.quantiles()
		if name != lagSeries {
			ok += s.OK
		}
		r.Bad += s.Errors + s.Wrong
		r.Series = append(r.Series, s)
	}
	r.RequestsPerSecond = float64(ok) / r.Seconds
	for message, count := range m.errors {
		r.Errors = append(r.Errors, errorCount{message, count})
	}
	for i, p := range m.processes {
		use := cpuUse{Name: p.tier, Incomplete: true}
		if m.before[i] >= 0 && m.after[i] >= 0 {
			use = usedIn(r.Seconds, ok, p.tier, m.after[i]-m.before[i])
		}
		r.CPU = append(r.CPU, use)
	}
	return r
}
