apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 2.0.0
appVersion: 2.0.0
keywords: [terraform, opentofu, mirror, cache]
