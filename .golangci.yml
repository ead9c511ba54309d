# Lint rules for all Go code.
version: "2"

run:
  build-tags: [lab, kernels, scsi, openstack, database]
  timeout: 15m
  allow-parallel-runners: true

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - gochecknoinits
    - godot
    - govet
    - ineffassign
    - misspell
    - modernize
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unparam
    - unused
  settings:
    # Which package may import which, and which library, is in test/contract/imports_test.go.
    depguard:
      rules:
        log:
          files: [$all, "!$test", "!${base-path}/{cluster,election,internal/obs}/*.go"]
          deny: [{pkg: log$, desc: "use log/slog; internal/obs has the bridges for libraries that want another"}]
        old:
          deny:
            - {pkg: text/template$, desc: "it makes the linker keep every method, 3 MB; see docs/dev/decisions/0029-idle-cost.md"}
            - {pkg: io/ioutil, desc: "use io and os"}
            - {pkg: math/rand$, desc: "use math/rand/v2"}
            - {pkg: github.com/pkg/errors, desc: "use errors and fmt"}
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print(f|ln)?$
          msg: packages return values or write to a given writer or logger
        - pattern: ^(print|println)$
          msg: packages return values or write to a given writer or logger
        - pattern: ^time\.Sleep$
          msg: use sleep.For, so that a context can end the wait
        - pattern: ^slog\.(Default|SetDefault|Debug|Info|Warn|Error|Log)(Context)?$
          msg: a *slog.Logger is passed in
        - pattern: ^os\.Exit$
          msg: only main ends the process; return an error
        - pattern: ^os\.(Getenv|LookupEnv|Environ|Hostname)$
          msg: what a package needs is passed in, so that many agents can live in one process
        - pattern: ^flag\..*$
          msg: only main has flags
        - pattern: ^net\.(Dial|DialTimeout|Dial(TCP|UDP|IP|Unix)|Dialer|Listen|Listen(Packet|TCP|UDP|IP|Unix|Unixgram|MulticastUDP|Config))$
          msg: sockets come from a netx.Stack, so that the simulator can stand in for the network
        - pattern: ^net\.(Lookup[A-Za-z]*|Resolver|Resolve[A-Za-z]*)$
          msg: names are not looked up, since name servers fail too
        - pattern: ^http\.(DefaultClient|DefaultTransport|DefaultServeMux|Get|Head|Post|PostForm|Handle|HandleFunc|ListenAndServe|ListenAndServeTLS)$
          msg: make a client or server with deadlines of its own, over a netx.Stack
        - pattern: ^rand\.(NewSource|Seed)$
          msg: a generator seeded from the clock repeats itself; use the top-level functions, or take one as a parameter
        - pattern: ^context\.TODO$
          msg: take a context as the first parameter
    govet:
      enable-all: true
      disable: [fieldalignment, shadow]
    misspell:
      mode: default
      ignore-rules: [exportfs] # a program of nfs-utils
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: early-return
        - name: empty-block
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck]
        - name: function-length
          arguments: [60, 90] # statements, lines: a function fits a screen
          exclude: [TEST]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-equal
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: use-any
        - name: var-declaration
        - name: var-naming
          arguments: [[], [], [{skip-package-name-checks: true}]]
        - name: waitgroup-by-value
    sloglint:
      no-mixed-args: true
      no-global: all
      static-msg: true
      key-naming-case: snake
      msg-style: ""
    staticcheck:
      checks: [all, -ST1000, -ST1020, -ST1021, -ST1022] # comments are revive's
  exclusions:
    generated: strict
    warn-unused: false
    rules:
      # Tests, the lab and the demo are programs of their own: they listen on
      # loopback, have flags, and sleep in virtual time.
      - path: _test\.go$
        linters: [forbidigo]
      - path: ^(test|cmd|packaging|internal/testkit/(demo|overlay))/
        linters: [forbidigo]
      # What both daemons' main functions have in common.
      - path: ^internal/daemon/service/
        linters: [forbidigo]
        text: os\.
      # Parses the flag set that a main function passes in.
      - path: ^internal/daemon/stdflag/
        linters: [forbidigo]
        text: only main has flags
      # netx is the door itself.
      - path: ^internal/netx/
        linters: [forbidigo]
        text: net\.
      - path: ^(fencing/(ipmi/ipmitest|redfish/redfishtest)|vmrestart/libvirt/libvirttest)/
        linters: [forbidigo]
      - path: _test\.go$
        linters: [unparam]
      - path: _test\.go$
        linters: [errcheck]
        text: \.Close

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

formatters:
  enable: [gofumpt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/haven-ha/haven]
