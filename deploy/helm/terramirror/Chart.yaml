apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 1.5.0
appVersion: 1.5.0
keywords: [terraform, opentofu, mirror, cache]
