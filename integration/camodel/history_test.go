package camodel

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A step is an operation, which selects its arguments from what exists when it runs.
type step struct {
	id int // its position before shrinking; it determines the choices, and the names of new CAs
	op *operation
}

// draw returns a number that depends only on its arguments.
func draw(of ...any) uint64 {
	sum := sha256.Sum256(fmt.Appendln(nil, of...))
	return binary.BigEndian.Uint64(sum[:])
}

// nothingToPick is the panic that skips a step.
type nothingToPick struct{}

// pick selects the candidate whose name draws the lowest number. The choice survives the removal of
// other candidates, so the remaining steps keep their meaning while a history shrinks.
func pick[T any](w *world, what string, candidates ...T) T {
	if len(candidates) == 0 {
		panic(nothingToPick{})
	}
	return slices.MinFunc(candidates, func(a, b T) int {
		return cmp.Compare(draw(w.seed, w.step.id, what, a), draw(w.seed, w.step.id, what, b))
	})
}

func (w *world) oneIn(n uint64, what string) bool { return draw(w.seed, w.step.id, what)%n == 0 }

func operationNamed(name string) *operation {
	return operations[slices.IndexFunc(operations, func(op *operation) bool { return op.name == name })]
}

// A scenario is a seed, and the kind of its history.
type scenario struct {
	seed        int
	varied      bool // its CAs have different limits and lifetimes
	retires     bool // a key pair is revoked for a routine reason after the opening, while its CA still works
	rotatesRoot bool // the steps of rootRotation follow the opening
}

// scenarioOf keeps the CAs of some seeds alike, because fewer of their changes are refused.
func scenarioOf(seed int) scenario {
	return scenario{seed: seed, varied: draw(seed, "varied")%4 != 0, retires: draw(seed, "retires")%4 == 0,
		rotatesRoot: draw(seed, "rotates root")%16 == 8}
}

func (s scenario) history() []step {
	history := s.withLimitChanges()
	var added []string
	if s.retires {
		added = append(added, "retire-key-pair")
	}
	if s.rotatesRoot {
		added = append(added, strings.Fields(rootRotation)...)
	}
	last := slices.MaxFunc(history, func(a, b step) int { return a.id - b.id })
	opening := len(strings.Fields(openings[s.seed%len(openings)]))
	for i, name := range added {
		history = slices.Insert(history, opening+i, step{last.id + 1 + i, operationNamed(name)})
	}
	return history
}

// withLimitChanges replaces the last steps of a varied history with changes of limits, anywhere after the opening.
func (s scenario) withLimitChanges() []step {
	history := historyOf(s.seed)
	if !s.varied {
		return history
	}
	id, opening := len(history), len(strings.Fields(openings[s.seed%len(openings)]))
	history = history[:len(history)-4]
	for n := range 2 {
		var steps []step
		for name := range strings.FieldsSeq(limitChanges[draw(s.seed, n, "change")%uint64(len(limitChanges))]) {
			id++
			steps = append(steps, step{id, operationNamed(name)})
		}
		// Early positions are likelier, because few CAs survive a whole history.
		last := draw(s.seed, n, "last position") % uint64(len(history)-opening)
		history = slices.Insert(history, opening+int(draw(s.seed, n, "position")%(last+1)), steps...)
	}
	return history
}

// historyOf builds a hierarchy, gives its CAs further certificates, and then does anything.
func historyOf(seed int) (history []step) {
	add := func(names string) {
		for name := range strings.FieldsSeq(names) {
			history = append(history, step{len(history) + 1, operationNamed(name)})
		}
	}
	addRandom := func(n int, from []*operation) {
		var weighted []string
		for _, op := range from {
			weighted = append(weighted, slices.Repeat([]string{op.name}, op.weight)...)
		}
		for end := len(history) + n; len(history) < end; {
			name := weighted[draw(seed, len(history))%uint64(len(weighted))]
			add(name)
			if next := sequels[name]; next != nil {
				add(next[draw(seed, len(history), "sequel")%uint64(len(next))])
			}
		}
	}
	add(openings[seed%len(openings)])
	addRandom(2, filter(operations, func(op *operation) bool { return op.effect == builds }))
	addRandom(12, operations)
	return history
}

// A violation is a broken rule. It ends a history as a panic.
type violation struct{ rule, detail string }

func (v *violation) Error() string { return fmt.Sprintf("rule %s: %s", v.rule, v.detail) }

func broken(rule, format string, args ...any) { panic(&violation{rule, fmt.Sprintf(format, args...)}) }

func check(err error) {
	if err != nil {
		broken("no-error", "%v\n%s", err, debug.Stack())
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type result struct {
	violation  *violation
	history    []step // up to the violation
	transcript []string
	done       map[string]bool
}

func (r result) String() string {
	text := strings.Join(r.transcript, "\n")
	if v := r.violation; v != nil {
		text = fmt.Sprintf("rule %s: %s\n%s", v.rule, v.detail, text)
	}
	return text
}

// play runs a history in a synctest bubble, where no timeout depends on the machine's speed.
func play(t *testing.T, s scenario, history []step) (r result) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, s.seed, s.varied)
		for _, next := range history {
			r.history = append(r.history, next)
			if r.violation = w.run(next); r.violation != nil {
				w.noteProblems()
				break
			}
		}
		for kind := range w.kinds.Range {
			w.done[fmt.Sprint(kind)] = true
		}
		r.transcript, r.done = w.transcript, w.done
		time.Sleep(time.Hour) // lets the product's timers end
	})
	return r
}

func (w *world) run(s step) (v *violation) {
	defer func() {
		switch p := recover().(type) {
		case nil, nothingToPick:
		case *violation:
			v = p
		default:
			v = &violation{"no-panic", fmt.Sprintf("%v\n%s", p, debug.Stack())}
		}
	}()
	w.step = s
	before, lines := w.log.View().Position(), len(w.transcript)
	if s.op.run(w) {
		w.done[s.op.name] = true
	} else if w.log.View().Position() == before || len(w.transcript) == lines {
		return nil
	}
	w.checkRules()
	if s.op.effect != withdraws {
		w.backup, w.backupAt = w.log.Rows(), w.clock.Now()
	}
	w.pass(time.Second)
	return nil
}

// did adds a command to the transcript, and reports whether it succeeded.
func (w *world) did(err error, format string, args ...any) bool {
	text := fmt.Sprintf(format, args...)
	if err != nil {
		text += fmt.Sprintf(" (refused: %v)", err)
	}
	w.note("%2d. %s", w.step.id, text)
	return err == nil
}

func (w *world) noteProblems() {
	for _, p := range w.problems {
		if slices.Contains(chainProblems, p.Code) {
			w.note("status: %s %s: %s", p.Code, p.Subject, p.Message)
		}
	}
}

// shrink removes steps for as long as the same rule breaks.
func shrink(t *testing.T, s scenario, r result) result {
	for before := 0; before != len(r.history); {
		before = len(r.history)
		for i := before - 1; i >= 0; i = min(i, len(r.history)) - 1 {
			shorter := play(t, s, slices.Delete(slices.Clone(r.history), i, i+1))
			if shorter.violation != nil && shorter.violation.rule == r.violation.rule {
				r = shorter
			}
		}
	}
	return r
}
