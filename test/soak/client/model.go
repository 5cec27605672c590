package main

import (
	"hash/crc32"
	"hash/maphash"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A version is a key's state from revision mod on. A count of zero means that the key is absent.
type version struct {
	mod, create, count, lease int64
	digest                    uint64
}

// A change is one event of the history.
type change struct {
	key string
	version
}

// A scope is one key, or all keys of the directories that begin with a prefix.
type scope struct {
	key    string
	prefix bool
}

// A summary identifies a set of live keys with their versions, in constant space.
type summary struct {
	keys int64
	sum  uint64
}

var (
	hashSeed   = maphash.MakeSeed()
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// digestOf is never zero, which stands for a deletion.
func digestOf(value []byte) uint64 {
	return uint64(crc32.Checksum(value, castagnoli))<<32 | uint64(crc32.ChecksumIEEE(value)) | 1
}

func changeOf(kv *mvccpb.KeyValue) change {
	if kv.Version == 0 {
		return change{string(kv.Key), version{mod: kv.ModRevision}}
	}
	return change{string(kv.Key), version{kv.ModRevision, kv.CreateRevision, kv.Version, kv.Lease, digestOf(kv.Value)}}
}

func eventOf(kv, prevKv *mvccpb.KeyValue) event {
	if prevKv == nil {
		return event{change: changeOf(kv)}
	}
	prev := changeOf(prevKv).version
	return event{change: changeOf(kv), prev: &prev}
}

func (s *summary) add(c change) {
	if c.count == 0 {
		return
	}
	hash := maphash.String(hashSeed, c.key)
	for _, field := range [...]uint64{uint64(c.mod), uint64(c.create), uint64(c.count), uint64(c.lease), c.digest} {
		hash = (hash ^ field) * 0x9e3779b97f4a7c15
		hash ^= hash >> 29
	}
	s.keys++
	s.sum += hash
}

func directoryOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

// A model is the key space at each of the last `window` revisions. Its size depends on the number
// of keys and on the window, but not on the length of the run. It is not safe for concurrent use.
type model struct {
	revision, window int64
	directories      map[string]map[string][]version
	log              map[int64][]string // the keys that each revision changed, in order
}

// newModel returns the state of a new cluster.
func newModel(window int64) *model {
	return &model{1, window, map[string]map[string][]version{}, map[int64][]string{}}
}

func (m *model) oldest() int64 { return m.revision - m.window }

func versionAt(versions []version, revision int64) version {
	for i := len(versions) - 1; i >= 0; i-- {
		if versions[i].mod <= revision {
			return versions[i]
		}
	}
	return version{}
}

func (m *model) at(key string, revision int64) version {
	return versionAt(m.directories[directoryOf(key)][key], revision)
}

// each visits the live keys of a scope, in no particular order.
func (m *model) each(s scope, revision int64, visit func(change)) {
	one := func(key string, v version) {
		if v.count > 0 {
			visit(change{key, v})
		}
	}
	if !s.prefix {
		one(s.key, m.at(s.key, revision))
		return
	}
	for name, directory := range m.directories {
		if strings.HasPrefix(name, s.key) {
			for key, versions := range directory {
				one(key, versionAt(versions, revision))
			}
		}
	}
}

func (m *model) summarize(s scope, revision int64) (result summary) {
	m.each(s, revision, result.add)
	return result
}

// changes returns the events under a prefix in the revisions (after, through].
func (m *model) changes(prefix string, after, through int64) (result []change) {
	for revision := after + 1; revision <= through; revision++ {
		for _, key := range m.log[revision] {
			if strings.HasPrefix(key, prefix) {
				result = append(result, change{key, m.at(key, revision)})
			}
		}
	}
	return result
}

// apply adds the next revision, and forgets the one that leaves the window.
func (m *model) apply(changes []change) {
	m.revision++
	for _, c := range changes {
		name := directoryOf(c.key)
		if m.directories[name] == nil {
			m.directories[name] = map[string][]version{}
		}
		m.directories[name][c.key] = append(m.directories[name][c.key], c.version)
		m.log[m.revision] = append(m.log[m.revision], c.key)
	}
	for _, key := range m.log[m.oldest()] {
		directory := m.directories[directoryOf(key)]
		versions := directory[key]
		for len(versions) > 0 && (versions[0].mod < m.oldest() || versions[0].mod == m.oldest() && versions[0].count == 0) {
			versions = versions[1:]
		}
		if directory[key] = versions; len(versions) == 0 {
			delete(directory, key)
		}
	}
	delete(m.log, m.oldest())
}
