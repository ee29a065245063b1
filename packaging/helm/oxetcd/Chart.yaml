apiVersion: v2
name: oxetcd
description: An etcd cluster whose members bootstrap, join and replace themselves
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.27.0-0"
