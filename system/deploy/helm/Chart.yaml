apiVersion: v2
name: queuebench-pipeline
description: Gateway, ingest service, processor and gRPC server of the queuebench pipeline over one queue
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.30.0-0"
