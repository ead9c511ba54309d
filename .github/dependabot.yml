# See docs/dev/releases.md.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /test/real/browser]
    schedule:
      interval: weekly
    groups:
      modules:
        patterns: ["*"]

  - package-ecosystem: gomod
    directories: [/internal/tools, /internal/tools/actionlint, /internal/tools/govulncheck, /internal/tools/nfpm]
    schedule:
      interval: monthly
    # Go marks the module of a tool as indirect, and Dependabot skips those by default.
    allow:
      - {dependency-name: github.com/golangci/golangci-lint/*, dependency-type: all}
      - {dependency-name: github.com/goreleaser/nfpm/*, dependency-type: all}
      - {dependency-name: github.com/rhysd/actionlint, dependency-type: all}
      - {dependency-name: golang.org/x/vuln, dependency-type: all}
    groups:
      tools:
        patterns: ["*"]

  - package-ecosystem: npm
    directory: /internal/tools/js
    schedule:
      interval: monthly
    groups:
      javascript:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
