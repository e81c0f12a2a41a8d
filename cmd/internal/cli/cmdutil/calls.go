package cmdutil

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// Request is a method of the client with its arguments, except options.
type Request[T any] = func(*client.Client, context.Context, ...client.Option) (T, error)

// WithArg completes a method that takes one argument.
func WithArg[In, T any](do func(*client.Client, context.Context, In, ...client.Option) (T, error), in In) Request[T] {
	return func(c *client.Client, ctx context.Context, o ...client.Option) (T, error) {
		return do(c, ctx, in, o...)
	}
}

// WithName completes a method that takes a name, which is the first argument of the command, and
// a value.
func WithName[In, T any](s *Session, do func(*client.Client, context.Context, string, In, ...client.Option) (T, error), in In) Request[T] {
	return func(c *client.Client, ctx context.Context, o ...client.Option) (T, error) {
		return do(c, ctx, s.Arg(0), in, o...)
	}
}

// Call sends a request to the cluster.
func Call[T any](s *Session, do Request[T], o ...client.Option) (answer T, err error) {
	c, err := s.Client()
	if err != nil {
		return answer, err
	}
	return do(c, s.Ctx, o...)
}

// ListAll reads one page if --limit or --cursor is given, otherwise the whole list. It holds every
// item in memory, so a list that grows with the cluster's history needs PrintList.
func ListAll[T any](s *Session, list Request[wire.List[T]], filters ...client.Option) (wire.List[T], error) {
	var items []T
	all, err := ReadList(s, list, func(page []T) error {
		if items == nil {
			items = page // which may be empty, but not nil
		} else {
			items = append(items, page...)
		}
		return nil
	}, filters...)
	all.Items = items
	return all, err
}

// ReadList is like ListAll, but passes the items of each page to each, and returns only the other fields.
func ReadList[T any](s *Session, list Request[wire.List[T]], each func([]T) error, filters ...client.Option) (all wire.List[T], err error) {
	limit, cursor := s.Int("limit"), s.String("cursor")
	if limit < 0 {
		return all, Usagef("--limit %d is negative", limit)
	}
	c, err := s.Client()
	if err != nil {
		return all, err
	}
	defer func() { s.Warn(all.Warnings) }()
	page := func(limit int, cursor string) (wire.List[T], error) {
		l, err := list(c, s.Ctx, append([]client.Option{client.Page(limit, cursor)}, filters...)...)
		if err == nil {
			err = each(l.Items)
		}
		l.Items = nil
		return l, err
	}
	if limit > 0 || cursor != "" {
		return page(limit, cursor)
	}
	all, err = page(wire.MaxListLimit, "")
	for err == nil && all.Next != "" {
		var more wire.List[T]
		more, err = page(wire.MaxListLimit, string(all.Next))
		all.Next = more.Next
		all.Warnings = MergeWarnings(all.Warnings, more.Warnings)
	}
	return all, err
}

// PrintList prints the items that ListAll would return, in bounded memory. It calls viewOf as a
// ListPrinter does.
func PrintList[T any](s *Session, list Request[wire.List[T]], viewOf func(wire.List[T]) output.View, filters ...client.Option) error {
	printer := NewListPrinter(s, viewOf)
	defer printer.Close()
	l, err := ReadList(s, list, printer.Add, filters...)
	if err != nil {
		return err
	}
	return printer.Print(l)
}

// ShowAction returns an action that prints the object named by the first argument.
func ShowAction[T any](get func(*client.Client, context.Context, string, ...client.Option) (T, error), viewOf func(T) output.View) func(*Session) error {
	return func(s *Session) error {
		found, err := Call(s, WithArg(get, s.Arg(0)))
		if err != nil {
			return err
		}
		return s.Print(viewOf(found))
	}
}

// ListAction returns an action that prints a list as a table. cells returns an item's columns,
// starting with its name.
func ListAction[T any](list Request[wire.List[T]], table output.View, cells func(T) []string) func(*Session) error {
	return func(s *Session) error {
		chosen, err := s.Filters()
		if err != nil {
			return err
		}
		return PrintList(s, list, func(l wire.List[T]) output.View {
			v := table
			v.Value = l
			for _, item := range l.Items {
				row := cells(item)
				v.AddRow(row[0], row...)
			}
			return v
		}, chosen...)
	}
}

// PrintPage prints one page of a list, and the cursor of the next page if there is one.
func (s *Session) PrintPage(v output.View, next wire.Text) error {
	defer s.noteNextPage(next)
	return s.Print(v)
}

func (s *Session) noteNextPage(next wire.Text) {
	if next != "" {
		s.Warn([]string{MoreResults(next)})
	}
}

// Matching filters a list in the client. With --limit, it reads on until the page is full.
func Matching[T any](s *Session, list Request[wire.List[T]], match func(T) bool) Request[wire.List[T]] {
	return func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[T], error) {
		items := []T{}
		page, err := list(c, ctx, o...)
		for err == nil {
			items = append(items, slices.DeleteFunc(page.Items, func(item T) bool { return !match(item) })...)
			missing := s.Int("limit") - len(items)
			if missing <= 0 || page.Next == "" {
				break
			}
			warnings := page.Warnings
			page, err = list(c, ctx, append(o, client.Page(missing, string(page.Next)))...)
			page.Warnings = MergeWarnings(warnings, page.Warnings)
		}
		page.Items = items
		return page, err
	}
}
