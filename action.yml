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
    default: none
  terraform-version:
    description: Also installs this version of Terraform. It can be a range, latest, or "file" for the version in a version file.
    default: none
  tofu-version:
    description: The same for OpenTofu.
    default: none
  terragrunt-version:
    description: The same for Terragrunt.
    default: none
outputs:
  sha256:
    description: The SHA-256 checksum of the installed package.
runs:
  using: node24
  main: action/main.ts
branding:
  icon: download
  color: purple
