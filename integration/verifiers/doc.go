// Package verifiers holds a test and nothing else: servers and tools that nobody here
// wrote judge certificates of three nodes that are set up by the CLI, while the
// node that signed them is dead. It runs the recipes of docs/guides/verifiers.md.
//
// `make clients` runs it, as root on Linux: names such as pki.example.com are in a hosts
// file that only the test's own mount namespace has.
package verifiers
