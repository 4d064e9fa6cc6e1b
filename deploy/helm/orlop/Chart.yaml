apiVersion: v2
name: orlop
description: A multi-threaded distributed cache for Node.js
type: application
version: 0.3.0
appVersion: "0.3.0"
# The preStop hook is a sleep action, which is on by default from 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [cache, key-value]
annotations:
  artifacthub.io/license: Apache-2.0
