package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const installed = "/usr/bin/chancery"

// shellPrefix matches a script that prepares the environment, and then executes the rest of the line.
var shellPrefix = regexp.MustCompile(`^/bin/sh -c '([^']*; exec "\$\$@")' sh `)

// TestUnits reads every unit file as systemd does, so far as that goes here, and has
// systemd read it too where it is.
func TestUnits(t *testing.T) {
	files, err := filepath.Glob("*.service")
	if err != nil || len(files) < 3 {
		t.Fatalf("units %v, %v", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		settings := sections(t, file, string(text))
		enabled, target := settings, "multi-user.target"
		timerFile := strings.TrimSuffix(file, ".service") + ".timer"
		if timer, err := os.ReadFile(timerFile); err == nil { // the timer is enabled instead
			enabled, target = sections(t, timerFile, string(timer)), "timers.target"
		}
		if !slices.Equal(enabled["Install"]["WantedBy"], []string{target}) || len(settings["Unit"]["Description"]) != 1 {
			t.Errorf("%s: %v", file, settings)
		}
		for _, key := range []string{"ExecStart", "ExecStartPre"} {
			for _, line := range settings["Service"][key] {
				if !strings.HasPrefix(shellPrefix.ReplaceAllString(line, ""), installed+" ") {
					t.Errorf("%s: %s=%s", file, key, line)
				}
			}
		}
		for key, want := range map[string]string{"KillSignal": "SIGTERM", "NoNewPrivileges": "yes", "ProtectSystem": "strict"} {
			if got := settings["Service"][key]; !slices.Equal(got, []string{want}) {
				t.Errorf("%s: %s=%v, not %s", file, key, got, want)
			}
		}
		verifyUnit(t, file, string(text))
	}
}

func TestConsumerUnitSelectsContextFile(t *testing.T) {
	const file = "chancery-consumer@.service"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	match := shellPrefix.FindStringSubmatch(sections(t, file, string(text))["Service"]["ExecStart"][0])
	if match == nil {
		t.Fatalf("%s does not start with a shell", file)
	}
	dir := t.TempDir()
	context := filepath.Join(dir, "consumer-web.context")
	if err := os.WriteFile(context, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	script := strings.NewReplacer("$$", "$", "/etc/chancery", dir).Replace(match[1])
	for _, c := range []struct{ consumer, configured, want string }{
		{"web", "", context},
		{"web", "/srv/other.context", "/srv/other.context"},
		{"with-token-file", "", ""},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", "printenv", "CHANCERY_CONTEXT")
		cmd.Env = append(os.Environ(), "CONSUMER="+c.consumer, "CHANCERY_CONTEXT="+c.configured)
		out, err := cmd.Output()
		if got := strings.TrimSpace(string(out)); err != nil || got != c.want {
			t.Errorf("consumer %s with CHANCERY_CONTEXT=%s: got %q, %v; want %q", c.consumer, c.configured, got, err, c.want)
		}
	}
}

// sections reads a unit file: Section -> setting -> values.
func sections(t *testing.T, file, text string) map[string]map[string][]string {
	t.Helper()
	out, section := map[string]map[string][]string{}, ""
	for _, line := range strings.Split(text, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if name, ok := strings.CutPrefix(line, "["); ok && strings.HasSuffix(name, "]") {
			section = strings.TrimSuffix(name, "]")
			if !slices.Contains([]string{"Unit", "Service", "Timer", "Install"}, section) || out[section] != nil {
				t.Errorf("%s: section %q", file, section)
			}
			out[section] = map[string][]string{}
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || section == "" || key != strings.TrimSpace(key) {
			t.Fatalf("%s: line %q", file, line)
		}
		out[section][key] = append(out[section][key], value)
	}
	return out
}

// verifyUnit asks systemd itself, which wants programs and users that are there.
func verifyUnit(t *testing.T, file, text string) {
	t.Helper()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Logf("%s: systemd is not here, so it was not asked", file)
		return
	}
	program, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	text = strings.NewReplacer(installed, program, "User=chancery\n", "", "Group=chancery\n", "").Replace(text)
	at := filepath.Join(t.TempDir(), strings.Replace(file, "@.", "@web.", 1))
	if err := os.WriteFile(at, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r := command(t, nil, "systemd-analyze", "verify", "--man=no", at)
	if said := r.stdout + r.stderr; r.code != 0 || strings.Contains(said, filepath.Base(at)+":") {
		t.Errorf("%s: exit %d: %s", file, r.code, said)
	}
}
