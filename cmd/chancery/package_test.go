//go:build installed && linux && !clientonly && cgo && !nopkcs11

package main

import (
	"os"
	"testing"
)

// These tests run the runbooks on the machines of scripts/test/test-machines, which have real sudo,
// systemd and scp. Each test needs new machines, so scripts/test/package-test runs one at a time.

// TestDrill takes the production layout through every disaster, while other people's software
// verifies its credentials. It needs a package with a movable clock.
func TestDrill(t *testing.T) { runScenario(t, "drill.txt", machineShells(t)) }

// TestDefaults installs a cluster without any option, loses each node in turn, and then loses all of
// them. The same public keys must sign again, and revocations must reach nginx and sshd.
func TestDefaults(t *testing.T) { runScenario(t, "defaults.txt", machineShells(t)) }

// TestMigration moves a cluster with an online root to the production layout, under load.
func TestMigration(t *testing.T) { runScenario(t, "migration.txt", machineShells(t)) }

// TestPackage checks the package's scripts and permissions, and the runbooks for other layouts.
func TestPackage(t *testing.T) { runScenario(t, "package.txt", machineShells(t)) }

const passphraseOption = " --password-file /run/shared/passphrase"

// installedInput extends readerInput with the responses to prompts, and with the option for SoftHSM.
var installedInput = []string{
	"ceremony init", "ceremony init" + passphraseOption,
	"ceremony run", "ceremony run --yes" + passphraseOption,
	"ceremony check", "ceremony check" + passphraseOption,
	"ceremony export", "ceremony export" + passphraseOption,
	"restore --kit", "restore" + passphraseOption + " --kit",
	"sudo /usr/share/chancery/setup-node", "sudo /usr/share/chancery/setup-node --softhsm",
	"chancery cluster bootstrap prod --kit", "in_second_terminal chancery cluster bootstrap prod --kit",
}

// machineShells returns a function that opens each machine's shell, and opens it again after a
// reboot. The host "room" is outside the machines, and controls their power and disks. The host
// "monitor" runs Prometheus.
func machineShells(t *testing.T) func(host string) *pageRun {
	t.Helper()
	if err := os.WriteFile("/run/shared/passphrase", []byte("correct horse battery staple\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	shells := map[string]*pageRun{}
	return func(host string) *pageRun {
		if p := shells[host]; p != nil {
			if _, _, err := p.exec("true", false); err == nil {
				return p
			}
		}
		p := &pageRun{name: "installed", env: os.Environ(), scratch: "/run/shared", replace: append(installedInput, readerInput...)}
		if host != "room" {
			p.shell = []string{"machine", "shell", host}
		}
		p.startShell(t)
		for _, name := range []string{"checks.sh", "defaults.sh", "guides.sh", "kit.sh", "monitoring.sh", "verifiers.sh"} {
			p.source(t, name)
		}
		if host == "monitor" {
			p.run(t, step{command: "start_prometheus", hidden: true})
		}
		shells[host] = p
		return p
	}
}
