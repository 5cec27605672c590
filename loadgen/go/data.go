package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const noiseBytes = 1 << 20

// A dataSet names the keys, and makes and checks their values. A value is KEY:OFFSET: followed by
// the noise from that offset, so that a reader can verify every byte. It is read-only once made.
type dataSet struct {
	prefix    string
	valueSize int
	noise     []byte // the same in every run, and incompressible
}

func newDataSet(o *options) *dataSet {
	noise := make([]byte, noiseBytes+o.valueSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // never fails
	return &dataSet{o.prefix, o.valueSize, noise}
}

func (d *dataSet) key(number int) string {
	return fmt.Sprintf("%s%08d", d.prefix, number)
}

func (d *dataSet) value(key string) string {
	offset := rand.IntN(noiseBytes)
	head := key + ":" + strconv.Itoa(offset) + ":"
	return head + string(d.noise[offset:offset+d.valueSize-len(head)])
}

// holds reports whether kv is the key with a value that was made for it.
func (d *dataSet) holds(kv *mvccpb.KeyValue, key string) bool {
	if string(kv.Key) != key || len(kv.Value) != d.valueSize {
		return false
	}
	rest, named := bytes.CutPrefix(kv.Value, []byte(key+":"))
	number, noise, _ := bytes.Cut(rest, []byte(":"))
	offset, err := strconv.Atoi(string(number))
	return named && err == nil && offset >= 0 && offset < noiseBytes &&
		bytes.Equal(noise, d.noise[offset:offset+len(noise)])
}
