package coppice

import "sort"

const chunkKeysMax = 512

// keyIndex is an ordered set of keys. It keeps them in sorted chunks, none of which is empty, so
// that a change moves few keys. The zero value is ready to use.
type keyIndex struct{ chunks [][]string }

// seek returns the place of the first key that is not below this one, or the end of the last chunk.
// There must be a chunk.
func (x *keyIndex) seek(key string) (chunk, offset int) {
	chunk = sort.Search(len(x.chunks)-1, func(i int) bool { return x.chunks[i][len(x.chunks[i])-1] >= key })
	return chunk, sort.SearchStrings(x.chunks[chunk], key)
}

// insert adds a key that is absent.
func (x *keyIndex) insert(key string) {
	if len(x.chunks) == 0 {
		x.chunks = [][]string{{key}}
		return
	}
	i, offset := x.seek(key)
	keys := insertAt(x.chunks[i], offset, key)
	x.chunks[i] = keys
	if half := len(keys) / 2; len(keys) >= chunkKeysMax {
		x.chunks[i] = clone(keys[:half])
		x.chunks = insertAt(x.chunks, i+1, clone(keys[half:]))
	}
}

// remove removes a key that is present.
func (x *keyIndex) remove(key string) {
	i, offset := x.seek(key)
	if x.chunks[i] = removeAt(x.chunks[i], offset); len(x.chunks[i]) == 0 {
		x.chunks = removeAt(x.chunks, i)
	}
}

// scan passes the keys of a range, which is neither empty nor a single key, in ascending runs.
func (x *keyIndex) scan(keys keyRange, visit func(run []string)) {
	if len(x.chunks) == 0 {
		return
	}
	first, from := x.seek(string(keys.key))
	last, to := len(x.chunks)-1, len(x.chunks[len(x.chunks)-1])
	if !keys.isUnbounded() {
		last, to = x.seek(string(keys.end))
	}
	for i := first; i < last; i++ {
		visit(x.chunks[i][from:])
		from = 0
	}
	visit(x.chunks[last][from:to])
}

// clone returns nil for an empty list, as decoding a message does.
func clone[T any](list []T) []T { return append([]T(nil), list...) }

func insertAt[T any](list []T, i int, item T) []T {
	list = append(list, item)
	copy(list[i+1:], list[i:])
	list[i] = item
	return list
}

// removeAt also frees the capacity of a list that has shrunk to a quarter.
func removeAt[T any](list []T, i int) []T {
	var zero T
	copy(list[i:], list[i+1:])
	list[len(list)-1] = zero
	if list = list[:len(list)-1]; len(list) < cap(list)/4 {
		return clone(list)
	}
	return list
}
