apiVersion: v2
name: hypercache
description: A Redis-compatible distributed cache, standalone or clustered
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.25.0-0"
keywords: [cache, redis, valkey]
