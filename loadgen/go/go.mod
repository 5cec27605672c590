module coppice.test/loadgen

go 1.24

require (
	coppice.example/coppice v0.0.0
	go.etcd.io/etcd/client/v3 v3.7.1
)

replace coppice.example/coppice => ../../client/go
