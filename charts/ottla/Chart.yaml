apiVersion: v2
name: ottla
description: Ottla, a replicated log for Kubernetes that speaks Kafka's protocol. The operator, and optionally a cluster with topics.
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.28.0-0"
keywords: [kafka, log, streaming, operator]
