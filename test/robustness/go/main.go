//go:build robustness

package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"

	"go.uber.org/zap"
)

var errUsage = errors.New("usage: robustness record [-traffic NAME] DIR NODE=ENDPOINT... | validate [-plant FAULT] DIR")

func run(args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	config := zap.NewDevelopmentConfig()
	config.Level.SetLevel(zap.WarnLevel)
	config.DisableStacktrace = true
	lg, err := config.Build()
	if err != nil {
		return err
	}
	flags := flag.NewFlagSet(args[0], flag.ExitOnError)
	traffic := flags.String("traffic", "etcd-leases", "the traffic to record")
	plant := flags.String("plant", "", "a fault to plant before validating: stale-read, dropped-event, empty-log or cut-log")
	flags.Parse(args[1:])
	switch {
	case args[0] == "record" && flags.NArg() > 1:
		return record(lg, *traffic, flags.Arg(0), flags.Args()[1:])
	case args[0] == "validate" && flags.NArg() == 1:
		return validateFolder(lg, flags.Arg(0), *plant)
	}
	return errUsage
}

func printResult(result any) error {
	fmt.Println() // etcd's validators print differences without a final newline
	return json.NewEncoder(os.Stdout).Encode(result)
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
