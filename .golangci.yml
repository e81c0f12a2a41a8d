# `make lint` applies this to new code. `make check` runs gofmt, go vet and a pinned
# staticcheck, and the tests in integration/ hold the rules that are ours: import
# arrows, purity of the state machine, and methods of hashicorp/raft that mislead.
version: "2"
linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - staticcheck
    - unconvert
    - unused
  settings:
    errorlint:
      # EINTR and EOF are compared where the standard library promises them bare.
      comparison: false
    nolintlint:
      require-explanation: true
      require-specific: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print.*$
          pkg: ^fmt$
          msg: write to a given writer; stdout carries JSON and nothing else
        - pattern: ^log\..*$
          pkg: ^log$
          msg: log with log/slog
        - pattern: (AppliedIndex|CommitIndex|LastIndex|VerifyLeader|LastContact)$
          pkg: ^github\.com/hashicorp/raft$
          msg: this does not say what it seems to, see integration/raftmethods_test.go
    staticcheck:
      checks: ["all", "-ST1000", "-ST1003", "-ST1020", "-ST1021", "-ST1022"]
  exclusions:
    presets:
      - std-error-handling
    rules:
      - path: metrics\.go$
        linters: [forbidigo]
      - path: _test\.go$
        linters: [bodyclose]
      - path: ^integration/
        linters: [forbidigo]
formatters:
  enable:
    - gofmt
