apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 3.0.0
appVersion: 3.0.0
keywords: [terraform, opentofu, mirror, cache]
