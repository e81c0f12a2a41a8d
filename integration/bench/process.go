//go:build linux && cgo

package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// child is a yardstick that runs as a process of its own. It says one line when it
// is ready, answers one line to each line it is sent, and ends with its input.
type child struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Reader
	ready string
}

func startChild(env []string, args ...string) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.Command(self, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", args[0], err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", args[0], err)
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", args[0], err)
	}
	c := &child{cmd: cmd, in: in, out: bufio.NewReader(out)}
	if c.ready, err = c.line(); err != nil {
		return nil, fmt.Errorf("start %s: %w", args[0], err)
	}
	return c, nil
}

func (c *child) line() (string, error) {
	s, err := c.out.ReadString('\n')
	return strings.TrimSpace(s), err
}

// ask sends a line and waits for the number in the answer.
func (c *child) ask(line string) (float64, error) {
	if _, err := fmt.Fprintln(c.in, line); err != nil {
		return 0, fmt.Errorf("ask %q: %w", line, err)
	}
	s, err := c.line()
	if err != nil {
		return 0, fmt.Errorf("ask %q: %w", line, err)
	}
	return strconv.ParseFloat(s, 64)
}

// answerLines is the loop of a child: it answers each "verb number" with what do returns. The
// number is 0 for verbs without one.
func answerLines(do func(verb string, number int) (float64, error)) error {
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		verb, count, _ := strings.Cut(lines.Text(), " ")
		number, _ := strconv.Atoi(count)
		got, err := do(verb, number)
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		fmt.Println(got)
	}
	return nil
}

// startJSONChild starts a child that calls answerJSON, and sends it spec.
func startJSONChild(role string, spec any) (*child, error) {
	c, err := startChild(nil, role)
	if err != nil {
		return nil, err
	}
	return c, json.NewEncoder(c.in).Encode(spec)
}

// askJSON sends a request to such a child, and waits for its response.
func (c *child) askJSON(request, response any) error {
	if err := json.NewEncoder(c.in).Encode(request); err != nil {
		return fmt.Errorf("write to %s: %w", c.cmd.Args[1], err)
	}
	line, err := c.line()
	if err != nil {
		return fmt.Errorf("read from %s: %w", c.cmd.Args[1], err)
	}
	return json.Unmarshal([]byte(line), response)
}

// answerJSON is the loop of a child that first reads its spec, and then responds to requests.
func answerJSON[Request, Response any](spec any, do func(Request) (Response, error)) error {
	fmt.Println("ready")
	in := json.NewDecoder(os.Stdin)
	if err := in.Decode(spec); err != nil {
		return err
	}
	for in.More() {
		var request Request
		if err := in.Decode(&request); err != nil {
			return err
		}
		response, err := do(request)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(response); err != nil {
			return err
		}
	}
	return nil
}

// buildChancery builds the real program in dir, and returns its path.
func (b *bench) buildChancery(dir string) (string, error) {
	path := filepath.Join(dir, "chancery")
	if out, err := exec.CommandContext(b.ctx, "go", "build", "-o", path, "github.com/chancery-project/chancery/cmd/chancery").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build chancery: %w: %s", err, out)
	}
	return path, nil
}

// stop closes the child's input and waits for its end.
func (c *child) stop() error {
	if err := c.in.Close(); err != nil {
		return fmt.Errorf("end the yardstick: %w", err)
	}
	return c.cmd.Wait()
}

// selfCPU is the CPU time of this process.
func selfCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0 // it fails only for a bad argument
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// cpuOf is the CPU time that a process has used, in user and kernel mode, all its
// threads together, with that of its children: a node's key store is one.
func cpuOf(pid int) (time.Duration, error) {
	sum, err := cpuAlone(pid)
	if err != nil {
		return 0, err
	}
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		return 0, fmt.Errorf("find the children: %w", err)
	}
	for _, list := range lists {
		b, err := os.ReadFile(list)
		if err != nil {
			continue // a thread that has ended
		}
		for word := range strings.FieldsSeq(string(b)) {
			child, err := strconv.Atoi(word)
			if err != nil {
				return 0, fmt.Errorf("find the children: %w", err)
			}
			used, err := cpuAlone(child)
			if err != nil {
				return 0, err
			}
			sum += used
		}
	}
	return sum, nil
}

func cpuAlone(pid int) (time.Duration, error) {
	// This is the clock that clock_getcpuclockid(3) returns. /proc has only ticks of 10 ms,
	// which is too coarse for an idle server.
	const schedClock = 2
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}

// residentMiB is the resident memory of a process, and how much of it is anonymous: the
// rest are pages of files, which the kernel takes back when it needs them.
func residentMiB(pid int) (all, anonymous float64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, fmt.Errorf("read the memory: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		name, rest, _ := strings.Cut(line, ":")
		into := map[string]*float64{"VmRSS": &all, "RssAnon": &anonymous}[name]
		if into == nil {
			continue
		}
		kib, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
		if err != nil {
			return 0, 0, fmt.Errorf("read the memory of %d: %w", pid, err)
		}
		*into = kib / 1024
	}
	if all == 0 || anonymous == 0 {
		return 0, 0, fmt.Errorf("read the memory of %d: no VmRSS or no RssAnon", pid)
	}
	return all, anonymous, nil
}
