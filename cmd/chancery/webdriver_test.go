//go:build extended && !clientonly && !windows

package main

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// browser is a window of Chromium, steered through WebDriver: that is HTTP and JSON.
type browser struct {
	t   *testing.T
	url string // of the session
}

var driverPort = regexp.MustCompile(`started successfully on port (\d+)`)

// startBrowser starts a Chromium that takes the certificates of a cluster it does not know.
func startBrowser(t *testing.T) *browser {
	t.Helper()
	if os.Getenv("CHANCERY_TEST_NO_BROWSER") == "1" {
		t.Skip("CHANCERY_TEST_NO_BROWSER=1")
	}
	driver := exec.Command(testenv.Tool(t, "chromedriver"), "--port=0")
	out, err := driver.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := driver.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = driver.Process.Kill() // its browser was told to end before
		_ = driver.Wait()
	})
	port := ""
	for lines := bufio.NewScanner(out); port == "" && lines.Scan(); {
		if m := driverPort.FindStringSubmatch(lines.Text()); m != nil {
			port = m[1]
		}
	}
	if port == "" {
		t.Fatal("chromedriver ended before it said where it listens")
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()
	b := &browser{t: t, url: "http://127.0.0.1:" + port + "/session"}
	args := []string{"--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", "--hide-scrollbars"}
	session := drive[struct {
		ID string `json:"sessionId"`
	}](b, "POST", "", map[string]any{"capabilities": map[string]any{"alwaysMatch": map[string]any{"acceptInsecureCerts": true,
		"goog:loggingPrefs": map[string]string{"browser": "ALL"}, "goog:chromeOptions": map[string]any{"args": args}}}})
	b.url += "/" + session.ID
	t.Cleanup(func() {
		if req, err := http.NewRequest(http.MethodDelete, b.url, nil); err == nil {
			if r, err := http.DefaultClient.Do(req); err == nil {
				r.Body.Close()
			}
		}
	})
	return b
}

// drive sends a command and decodes its value.
func drive[T any](b *browser, method, path string, in any) (out T) {
	b.t.Helper()
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			b.t.Fatal(err)
		}
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, b.url+path, bytes.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	r, err := http.DefaultClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode != http.StatusOK {
		b.t.Fatalf("%s %s: %d %.800s %v", method, path, r.StatusCode, text, err)
	}
	answer := struct {
		Value T `json:"value"`
	}{}
	if err := json.Unmarshal(text, &answer); err != nil {
		b.t.Fatalf("%s %s: %v in %.400s", method, path, err, text)
	}
	return answer.Value
}

// open loads an address.
func (b *browser) open(url string) {
	b.t.Helper()
	drive[any](b, "POST", "/url", map[string]string{"url": url})
}

// run evaluates a script in the page; what it returns must be text.
func (b *browser) run(script string, args ...any) string {
	b.t.Helper()
	return drive[string](b, "POST", "/execute/sync", map[string]any{"script": script, "args": append([]any{}, args...)})
}

// wait evaluates an expression until it is true.
func (b *browser) wait(what, expression string, args ...any) {
	b.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if b.run("return String(Boolean("+expression+"))", args...) == "true" {
			return
		}
	}
	b.t.Fatalf("waited in vain for %s. The page:\n%s", what, b.run("return document.body.innerText"))
}

// width makes the window so wide. A window of the desktop has a least width, a page has none.
func (b *browser) width(pixels int) {
	b.t.Helper()
	drive[any](b, "POST", "/goog/cdp/execute", map[string]any{"cmd": "Emulation.setDeviceMetricsOverride",
		"params": map[string]any{"width": pixels, "height": 900, "deviceScaleFactor": 1, "mobile": false}})
}

// picture writes what the window shows of a page into a file.
func (b *browser) picture(page, file string) {
	b.t.Helper()
	b.visit(page)
	png, err := base64.StdEncoding.DecodeString(drive[string](b, "GET", "/screenshot", nil))
	if err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(file, png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// keys types on whatever has the focus.
func (b *browser) keys(text string) {
	b.t.Helper()
	var actions []map[string]string
	for _, r := range text {
		actions = append(actions, map[string]string{"type": "keyDown", "value": string(r)}, map[string]string{"type": "keyUp", "value": string(r)})
	}
	drive[any](b, "POST", "/actions", map[string]any{"actions": []any{map[string]any{"type": "key", "id": "keyboard", "actions": actions}}})
}

// complaints are the errors that the browser noted since it was asked last.
func (b *browser) complaints() string {
	b.t.Helper()
	var list []string
	for _, l := range drive[[]struct{ Level, Message string }](b, "POST", "/se/log", map[string]string{"type": "browser"}) {
		if l.Level == "SEVERE" && !strings.Contains(l.Message, "/nosuch ") { // the tests ask for what there is not
			list = append(list, l.Message)
		}
	}
	return strings.Join(list, "\n")
}

// shell runs the command line against the cluster and returns what it printed.
func shell(t *testing.T, env []string, format string, args ...any) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", fmt.Sprintf(format, args...))
	cmd.Env, cmd.Dir = env, t.TempDir()
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd.Args[2], err, out, problems.Bytes())
	}
	return strings.TrimSpace(string(out))
}
