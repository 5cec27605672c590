// This program runs the traffic and the validators of etcd's robustness tests. run.py starts it.
//
//	robustness record [-traffic NAME] DIR NODE=ENDPOINT...
//	robustness validate [-plant FAULT] DIR
//
// record sends traffic until its standard input ends, and saves the history in DIR, in etcd's report format.
// validate checks that history against DIR/requests.jsonl, which log-requests decodes from a voter's log.
// Each prints its result as JSON on its last line, and exits with 1 if it fails.
//
// The other files need the build tag "robustness", so that linting downloads and compiles none of etcd.
package main
