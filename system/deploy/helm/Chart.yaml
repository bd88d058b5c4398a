apiVersion: v2
name: queuebench-pipeline
description: Gateway, ingest service, processor and gRPC server of the queuebench pipeline over one queue
type: application
version: 0.1.9
appVersion: 0.1.9
kubeVersion: ">=1.30.0-0"
