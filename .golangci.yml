# Run with scripts/lint. The project's own rules (imports, sizes, gofmt) are in internal/lint.
version: "2"
run:
  build-tags: [nvidia] # nothing else compiles these tests in CI
linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - copyloopvar
    - durationcheck
    - errorlint
    - gocritic
    - makezero
    - misspell
    - nolintlint
    - unconvert
    - usestdlibvars
  settings:
    gocritic:
      disable-all: true
      enabled-checks: [assignOp] # x += y, not x = x + y
    nolintlint:
      require-explanation: true
      require-specific: true
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.ReadCloser).Close
  exclusions:
    rules:
      # Tests may ignore the result of Close. The product may not: Close can report a lost write.
      - path: _test\.go$
        linters: [errcheck]
        text: "[.`]Close` is not checked"
issues:
  uniq-by-line: false
  max-issues-per-linter: 0
  max-same-issues: 0
