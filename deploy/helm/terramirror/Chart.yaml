apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 1.1.0
appVersion: 1.1.0
keywords: [terraform, opentofu, mirror, cache]
