apiVersion: v2
name: terramirror
description: A caching pull-through mirror for Terraform and OpenTofu
type: application
version: 1.6.1
appVersion: 1.6.1
keywords: [terraform, opentofu, mirror, cache]
