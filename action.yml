name: Set up Terramirror
description: Installs the terramirror command from your mirror, and optionally Terraform, OpenTofu and Terragrunt.
inputs:
  url:
    description: The mirror's base URL, such as https://mirror.example.com/.
    required: true
  ca-file:
    description: A file with the mirror's private CA certificate.
  ca-fingerprint:
    description: The SHA-256 fingerprint of that certificate, instead of the file.
  sha256:
    description: Fail unless the mirror's install/terramirror.tgz has this SHA-256 checksum.
  terraform-version:
    description: Also installs this version of Terraform. It can be a range, latest, or "file" for the version in a version file.
  tofu-version:
    description: The same for OpenTofu.
  terragrunt-version:
    description: The same for Terragrunt.
outputs:
  sha256:
    description: The SHA-256 checksum of the installed package.
runs:
  using: node24
  main: action/main.ts
branding:
  icon: download
  color: purple
