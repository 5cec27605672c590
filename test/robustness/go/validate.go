//go:build robustness

package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const linearizationLimit = 2 * time.Minute

// history is what the clients saw, and what the log has.
type history struct {
	reports  []report.ClientReport
	requests []model.EtcdRequest
}

// validateFolder prints each check's verdict. Unlike etcd's RobustnessResult.Error, it fails if a check was skipped.
func validateFolder(lg *zap.Logger, dir, fault string) error {
	reports, reportsErr := report.LoadClientReports(dir)
	detail, detailErr := report.LoadTrafficDetail(dir)
	requests, requestsErr := loadRequests(filepath.Join(dir, "requests.jsonl"))
	if err := errors.Join(reportsErr, detailErr, requestsErr); err != nil {
		return err
	}
	h := history{reports, requests}
	if err := h.plant(fault); err != nil {
		return err
	}

	var result validate.RobustnessResult
	complete := validate.ResultFromError(h.checkLogIsComplete())
	if complete.Status == validate.Success {
		config := validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision}
		result = validate.ValidateAndReturnVisualize(lg, config, h.reports, h.requests, linearizationLimit)
	}
	var err error
	verdicts := map[string]string{}
	for name, each := range map[string]validate.Result{"log": complete, "assumptions": result.Assumptions,
		"linearization": result.Linearization.Result, "watch": result.Watch, "serializable": result.Serializable} {
		verdicts[name] = each.String()
		if each.Status == validate.Unknown {
			verdicts[name] = "Skipped"
		}
		if each.Status != validate.Success {
			err = errors.New("the history is not validated")
		}
	}
	if linear := result.Linearization; fault == "" && (linear.Status == validate.Failure || linear.Status == validate.Timeout) {
		err = errors.Join(err, porcupine.VisualizePath(linear.Model, linear.Info, filepath.Join(dir, "history.html")))
	}
	return errors.Join(err, printResult(verdicts))
}

// checkLogIsComplete requires that replaying the log gives the last write the revision that its client was told.
func (h history) checkLogIsComplete() error {
	if len(h.requests) == 0 {
		return errors.New("the log has no requests")
	}
	revision := report.OperationsMaxRevision(h.reports)
	state, err := model.NewReplay(h.requests).StateForRevision(revision)
	if err != nil {
		return fmt.Errorf("the log ends too early: %w", err)
	}
	if value, ok := state.GetValue(lastKey); !ok || value.ModRevision != revision {
		return fmt.Errorf("the log does not have the last write at revision %d", revision)
	}
	return nil
}
