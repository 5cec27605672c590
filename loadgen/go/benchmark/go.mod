// This module only pins the version of etcd's tools/benchmark.
module coppice.test/benchmark

go 1.26

require go.etcd.io/etcd/v3 v3.7.1
