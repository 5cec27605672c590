//go:build robustness

package main

import (
	"encoding/json"
	"fmt"
	"os"

	"go.etcd.io/etcd/tests/v3/robustness/model"
)

// logged is a request, a comparison or an operation of a transaction, as log_requests.cc prints it.
type logged struct {
	Type                       string
	Key, Value                 []byte
	Lease, Number              int64
	Compares, Success, Failure []logged
}

func loadRequests(path string) (requests []model.EtcdRequest, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	for decoder.More() {
		var line logged
		if err := decoder.Decode(&line); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		requests = append(requests, line.request())
	}
	return requests, nil
}

func (l logged) request() model.EtcdRequest {
	switch l.Type {
	case "compact":
		return model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: l.Number}}
	case "grant":
		return model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: l.Lease}}
	case "revoke":
		return model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: l.Lease}}
	case "txn":
		return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{
			Conditions:          convert(l.Compares, logged.condition),
			OperationsOnSuccess: convert(l.Success, logged.operation),
			OperationsOnFailure: convert(l.Failure, logged.operation),
		}}
	}
	return logged{Type: "txn", Success: []logged{l}}.request()
}

func (l logged) condition() model.EtcdCondition {
	if l.Type == "version" {
		return model.EtcdCondition{Key: string(l.Key), ExpectedVersion: l.Number}
	}
	return model.EtcdCondition{Key: string(l.Key), ExpectedRevision: l.Number}
}

func (l logged) operation() model.EtcdOperation {
	key := string(l.Key)
	switch l.Type {
	case "get":
		return model.EtcdOperation{Type: model.RangeOperation, Range: model.RangeOptions{Start: key}}
	case "put":
		value := model.ToValueOrHash(string(l.Value))
		return model.EtcdOperation{Type: model.PutOperation, Put: model.PutOptions{Key: key, Value: value, LeaseID: l.Lease}}
	case "delete":
		return model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}}
	}
	panic("log-requests printed an unknown type: " + l.Type)
}

func convert[T any](items []logged, one func(logged) T) (converted []T) {
	for _, item := range items {
		converted = append(converted, one(item))
	}
	return converted
}
