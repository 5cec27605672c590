module coppice.test/loadgen

go 1.24

require (
	coppice.example/coppice v0.0.0
	go.etcd.io/etcd/client/v3 v3.7.1
)

replace coppice.example/coppice => ../../client/go

// The package's minimum of this module has copies of packages that have since moved to other modules.
exclude google.golang.org/genproto v0.0.0-20210602131652-f16073e35f0c
