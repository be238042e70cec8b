apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 1.6.0
appVersion: 1.6.0
keywords: [terraform, opentofu, mirror, cache]
