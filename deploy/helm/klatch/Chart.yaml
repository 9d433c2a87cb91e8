apiVersion: v2
name: klatch
description: Sessions and a shared cache for the servers behind a load balancer
type: application
version: 0.5.0
appVersion: 0.5.0
