//go:build robustness

package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
)

// plant changes a valid history in one place, to show that validation then fails.
func (h *history) plant(fault string) error {
	switch fault {
	case "":
	case "stale-read":
		return h.plantStaleRead()
	case "dropped-event":
		return h.dropEvent()
	case "empty-log":
		h.requests = nil
	case "cut-log":
		h.requests = h.requests[:len(h.requests)/2]
	default:
		return fmt.Errorf("unknown fault %q", fault)
	}
	return nil
}

// plantStaleRead gives a linearizable read the response of a replica that lacks the last acknowledged write. That
// response is correct for its own revision, so only the order in real time is violated. It takes the earliest such
// read, because Porcupine must exhaust all orders of the operations before it.
func (h *history) plantStaleRead() error {
	var operations []*porcupine.Operation
	for _, r := range h.reports {
		for i := range r.KeyValue {
			operations = append(operations, &r.KeyValue[i])
		}
	}
	slices.SortFunc(operations, func(a, b *porcupine.Operation) int { return int(a.Call - b.Call) })
	replay := model.NewReplay(h.requests)
	for i, read := range operations {
		request, response := read.Input.(model.EtcdRequest), read.Output.(model.MaybeEtcdResponse)
		if request.Type != model.Range || request.Range.Revision != 0 || response.Error != "" {
			continue
		}
		acknowledged := int64(1)
		for _, earlier := range operations[:i] {
			if input := earlier.Input.(model.EtcdRequest); !input.IsRead() && earlier.Return < read.Call {
				acknowledged = max(acknowledged, earlier.Output.(model.MaybeEtcdResponse).Revision)
			}
		}
		state, err := replay.StateForRevision(acknowledged - 1)
		if err != nil {
			return err
		}
		if _, stale := state.Step(request); acknowledged > 1 && !reflect.DeepEqual(stale.Range, response.Range) {
			read.Output = stale
			return nil
		}
	}
	return errors.New("no read could be made stale")
}

// dropEvent removes one event from the middle of the longest watch.
func (h *history) dropEvent() error {
	var longest []*model.WatchResponse
	for _, r := range h.reports {
		for _, watch := range r.Watch {
			var withEvents []*model.WatchResponse
			for i := range watch.Responses {
				if len(watch.Responses[i].Events) > 0 {
					withEvents = append(withEvents, &watch.Responses[i])
				}
			}
			if len(withEvents) > len(longest) {
				longest = withEvents
			}
		}
	}
	if len(longest) < 3 {
		return errors.New("no watch is long enough to drop an event from")
	}
	middle := longest[len(longest)/2]
	middle.Events = middle.Events[1:]
	return nil
}
