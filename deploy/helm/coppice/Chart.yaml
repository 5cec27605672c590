apiVersion: v2
name: coppice
description: An etcd-compatible key-value store with read replicas
type: application
version: 0.18.0
appVersion: 0.18.0
kubeVersion: ">=1.27.0-0"
keywords: [etcd, raft, key-value]
