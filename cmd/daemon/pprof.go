package daemon

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"strconv"

	"github.com/chancery-project/chancery/fsm/requesttime"
)

const maxProfileSeconds = 120

// withProfiles serves Go profiles under /debug/pprof/, and everything else from next.
//
// The metrics listener has no authentication, so it serves only profiles that consist of call
// stacks and counts. It omits the command line, execution traces and the text formats, which
// print function arguments.
func withProfiles(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.Handle("GET /debug/pprof/profile", checkProfileQuery(http.HandlerFunc(pprof.Profile)))
	for _, name := range []string{"allocs", "goroutine", "heap"} {
		mux.Handle("GET /debug/pprof/"+name, checkProfileQuery(pprof.Handler(name)))
	}
	return mux
}

func checkProfileQuery(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		r.Form = query // FormValue would otherwise also read a multipart body
		for name := range query {
			seconds, err := strconv.Atoi(query.Get(name))
			if name != "seconds" || err != nil || seconds < 1 || seconds > maxProfileSeconds {
				http.Error(w, fmt.Sprintf("the only parameter is seconds, from 1 to %d", maxProfileSeconds), http.StatusBadRequest)
				return
			}
		}
		defer requesttime.Begin(r.Context(), requesttime.Excluded).End() // the caller chose the duration
		next.ServeHTTP(w, r)
	})
}
