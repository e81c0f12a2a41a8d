package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chancery-project/chancery/client"
)

// startJWTService is "jwtservice VARIABLE file...": a service runs until the story ends, and its URL is in the
// variable. It accepts the JWTs of the keys in these JWKS files, and its 401s are all alike.
func startJWTService(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: jwtservice VARIABLE file...")
	}
	var files []string
	for _, name := range args[1:] {
		files = append(files, ts.MkAbs(name))
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, file := range files {
			if verifyWithFile(file, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")) == nil {
				return
			}
		}
		w.WriteHeader(http.StatusUnauthorized)
	}))
	ts.Defer(s.Close)
	ts.Setenv(args[0], s.URL)
}

func verifyWithFile(file, token string) error {
	jwks, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	keys, err := client.ParseKeySet(jwks)
	if err != nil {
		return err
	}
	_, err = keys.VerifyJWT(token, time.Now())
	return err
}
