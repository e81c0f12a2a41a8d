package authcmd

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// systemBrowser returns the command that opens a link in the default browser.
func systemBrowser(link string) *exec.Cmd {
	switch runtime.GOOS {
	case "darwin":
		return exec.Command("open", link)
	case "windows":
		return exec.Command("rundll32", "url.dll,FileProtocolHandler", link)
	}
	return exec.Command("xdg-open", link)
}

// startBrowser opens a link with $BROWSER or the default browser. It does not wait, because some
// browsers run until their window is closed.
func startBrowser(link string) error {
	cmd := systemBrowser(link)
	if path, err := exec.LookPath(os.Getenv("BROWSER")); err == nil { // the path may contain spaces
		cmd = exec.Command(path, link)
	} else if words := strings.Fields(os.Getenv("BROWSER")); len(words) > 0 {
		cmd = exec.Command(words[0], append(words[1:], link)...)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // the person can still open the printed link
	return nil
}
