//go:build installed && linux && !clientonly && cgo && !nopkcs11

package main

import "testing"

// TestKit gives the kit to custodians, replaces it after a leak, and restores the cluster with the new one.
func TestKit(t *testing.T) { runScenario(t, "kit.txt", machineShells(t)) }
