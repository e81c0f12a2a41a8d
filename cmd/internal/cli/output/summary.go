package output

import (
	"slices"
	"strings"
)

// A Status selects the symbol and color of a Summary.
type Status int

const (
	// Info describes something that is neither good nor bad, such as a plan.
	Info Status = iota
	// Done reports success. It is the only status with a check mark.
	Done
	// Waiting reports a change that has not taken full effect yet.
	Waiting
	// Warning reports a result that needs attention.
	Warning
	// Failed reports a refusal, a failed check or a critical problem.
	Failed
)

// A Summary is what the text format shows for a change or a check. Its parts are printed in the
// order in which they are declared. Give it plain text: Terminal adds symbols and line breaks.
type Summary struct {
	Status Status
	// Sentence states what happened, and ends with a period. A short second sentence may follow.
	Sentence string
	// Fields lists the files that were written, and other facts that the user needs.
	Fields []Field
	// RequestID is shown unless Next contains it.
	RequestID string
	Messages  []Message
	// ToDo lists the commands that are needed besides Next.
	ToDo []string
	Next Step
	// Table is an optional view with a header.
	Table *View

	warnings []string
}

// A Field is a labeled value, such as a file name.
type Field struct{ Label, Value string }

// A Message is a warning or a remark below a Summary's sentence.
type Message struct {
	Status Status
	Text   string
	// Details are printed below the text, one on each line.
	Details []string
}

// A Step is the command that the user should run next. Label introduces it, as in "Wait for them".
type Step struct{ Label, Command string }

// AddSentence appends a sentence, which must end with a period.
func (s *Summary) AddSentence(sentence string) { s.Sentence += " " + sentence }

// AddField appends a field, unless the value is empty.
func (s *Summary) AddField(label, value string) {
	if value != "" {
		s.Fields = append(s.Fields, Field{label, value})
	}
}

// AddRows adds the fields of a view that has no header. Those labeled "warning" and "next" become
// warnings and commands, and the one labeled "plan" is left to the sentence.
func (s *Summary) AddRows(v View) {
	for _, row := range v.Rows {
		switch label, value := row[0], row[1]; label {
		case "plan":
		case "warning":
			s.Warn(value)
		case "next":
			s.ReplaceNext(Step{Command: value})
		default:
			s.AddField(strings.ToUpper(label[:1])+label[1:], value)
		}
	}
}

// Warn appends the warnings that the summary does not contain yet.
func (s *Summary) Warn(warnings ...string) {
	for _, text := range warnings {
		s.add(Message{Status: Warning, Text: text})
		if text != "" {
			s.warnings = append(s.warnings, text)
		}
	}
}

// Note appends a remark that needs no action.
func (s *Summary) Note(text string) { s.add(Message{Status: Info, Text: text}) }

// ReplaceNext sets the next command. A previous one moves to ToDo, unless it only waits.
func (s *Summary) ReplaceNext(next Step) {
	previous := s.Next.Command
	if previous != "" && previous != next.Command && !strings.HasPrefix(previous, "chancery wait ") {
		s.ToDo = append(s.ToDo, previous)
	}
	s.Next = next
}

func (s *Summary) add(m Message) {
	repeated := slices.ContainsFunc(s.Messages, func(other Message) bool { return other.Text == m.Text })
	if m.Text != "" && !repeated {
		s.Messages = append(s.Messages, m)
	}
}
