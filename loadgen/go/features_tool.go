package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// toolFeatures run --ctl or --utl, a new process for each command.
var toolFeatures = map[string]feature{
	"ctl-version": command("version", "version"),
	"ctl-get":     stored(func(t *trial) { t.printed(1, (*trial).parseSimple, t.data.key(0)) }),
	"ctl-put":     command("OK\n", "put", "word", "text"),
	"ctl-del":     command("0\n", "del", "missing"),
	"ctl-txn": direct(func(t *trial) {
		t.contains(t.run(t.ctl, "version(\"missing\") = \"0\"\n\nput word text\n\n\n", "txn"), "SUCCESS\n")
	}),
	"ctl-lease":       command(fmt.Sprintf("granted with TTL(%ds)", leaseSeconds), "lease", "grant", fmt.Sprint(leaseSeconds)),
	"ctl-lock":        command("held\n", "lock", "name", "echo", "held"),
	"ctl-health":      command(`"health":true`, "endpoint", "health", "--write-out=json"),
	"ctl-status":      command(`"leader":`, "endpoint", "status", "--write-out=json"),
	"ctl-members":     command(", started, ", "member", "list"),
	"ctl-list":        printedList("simple", (*trial).parseSimple),
	"ctl-list-json":   printedList("json", (*trial).parseJSON),
	"ctl-list-fields": printedList("fields", (*trial).parseFields),
	"save":            direct(func(t *trial) { t.save() }),
	"backup-status": func(t *trial) func() {
		backup := t.save()
		return func() {
			var status struct{ Revision int64 }
			output := t.run(t.utl, "", "snapshot", "status", backup, "--write-out=json")
			expect(json.Unmarshal(output, &status) == nil && status.Revision == t.revision.Load(), "the store's revision")
		}
	},
	"restore": func(t *trial) func() {
		backup, folder := t.save(), got(os.MkdirTemp(t.folder, "restored"))
		t.finally = func() { exitOn(os.RemoveAll(folder), 1) }
		return func() {
			target := filepath.Join(folder, fmt.Sprint(t.turn))
			t.run(t.utl, "", "snapshot", "restore", backup, "--data-dir", target)
			t.verify("a data directory with the values", func() bool { return bytesIn(target) >= t.keys*t.valueSize })
		}
	},
}

// run returns the output of a command that must succeed. The output goes to a file, so that the
// command never waits for its reader.
func (t *trial) run(program, input string, words ...string) (output []byte) {
	file := got(os.Create(filepath.Join(t.folder, "output")))
	var complaints strings.Builder
	process := exec.CommandContext(t.ctx, program, words...)
	process.Env = []string{"PATH=" + os.Getenv("PATH"), "ETCDCTL_ENDPOINTS=" + t.targets[0]}
	process.Stdin, process.Stdout, process.Stderr = strings.NewReader(input), file, &complaints
	if err := process.Run(); err != nil {
		exitOn(fmt.Errorf("%s: %w: %s", process, err, &complaints), 1)
	}
	t.toolCPU += process.ProcessState.UserTime() + process.ProcessState.SystemTime()
	t.verify("its output", func() bool {
		output = got(os.ReadFile(file.Name()))
		return file.Close() == nil && os.Remove(file.Name()) == nil
	})
	return output
}

func (t *trial) contains(output []byte, part string) {
	expect(bytes.Contains(output, []byte(part)), fmt.Sprintf("%q in %.200q", part, output))
}

func command(part string, words ...string) feature {
	return direct(func(t *trial) { t.contains(t.run(t.ctl, "", words...), part) })
}

// A parser returns the keys and values in the output of get.
type parser func(*trial, []byte) keyValues

func (t *trial) printed(count int, parse parser, words ...string) {
	output := t.run(t.ctl, "", append([]string{"get", "--command-timeout=" + t.timeout.String()}, words...)...)
	t.verify("all keys and values", func() bool { return t.inOrder(parse(t, output), count, true) })
}

func printedList(format string, parse parser) feature {
	return direct(func(t *trial) { t.printed(t.keys, parse, "--prefix", t.prefix, "--write-out="+format) })
}

// parseSimple goes by the values' length, because they contain line ends.
func (t *trial) parseSimple(output []byte) (kvs keyValues) {
	for len(output) > 0 {
		key, rest, _ := bytes.Cut(output, []byte("\n"))
		expect(len(rest) > t.valueSize, "a whole value")
		kvs, output = append(kvs, &mvccpb.KeyValue{Key: key, Value: rest[:t.valueSize]}), rest[t.valueSize+1:]
	}
	return kvs
}

func (t *trial) parseJSON(output []byte) keyValues {
	var reply struct{ Kvs keyValues }
	exitOn(json.Unmarshal(output, &reply), 1)
	return reply.Kvs
}

func (t *trial) parseFields(output []byte) (kvs keyValues) {
	var key []byte
	for line := range strings.SplitSeq(string(output), "\n") {
		switch name, quoted, _ := strings.Cut(line, " : "); name {
		case `"Key"`:
			key = unquoted(quoted)
		case `"Value"`:
			kvs = append(kvs, &mvccpb.KeyValue{Key: key, Value: unquoted(quoted)})
		}
	}
	return kvs
}

// unquoted reverses Go's %q. Unlike strconv.Unquote, it keeps an unescaped byte even if it is not UTF-8.
func unquoted(quoted string) (plain []byte) {
	for rest := quoted[1 : len(quoted)-1]; rest != ""; {
		if rest[0] != '\\' {
			plain, rest = append(plain, rest[0]), rest[1:]
			continue
		}
		value, multibyte, tail, err := strconv.UnquoteChar(rest, '"')
		exitOn(err, 1)
		if rest = tail; multibyte {
			plain = utf8.AppendRune(plain, value)
		} else {
			plain = append(plain, byte(value))
		}
	}
	return plain
}

// save returns the path of a new backup.
func (t *trial) save() string {
	path := filepath.Join(t.folder, "backup.db")
	t.run(t.ctl, "", "snapshot", "save", path)
	t.verify("a backup that ends with its SHA-256", func() bool {
		content := got(os.ReadFile(path))
		size := len(content) - sha256.Size
		return size >= t.keys*t.valueSize && sha256.Sum256(content[:size]) == [sha256.Size]byte(content[size:])
	})
	return path
}

func bytesIn(folder string) (total int) {
	exitOn(filepath.Walk(folder, func(_ string, file os.FileInfo, err error) error {
		if err == nil {
			total += int(file.Size())
		}
		return err
	}), 1)
	return total
}
