package main

import (
	"context"
	"regexp"
	"strings"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5"

// publicAPI matches apidiff's messages about the packages that other programs may import.
var publicAPI = regexp.MustCompile(`^(\.|package ` + regexp.QuoteMeta(module) + `)/(client(/config)?|transport/wire)[.:]`)

func compareAPI(ctx context.Context, w workspace) (outcome, error) {
	before, after := w.path("release.api"), w.path("new.api")
	for dir, file := range map[string]string{w.path("release"): before, ".": after} {
		if _, err := moduleGo(ctx, dir, "run", apidiff, "-m", "-w", file, module); err != nil {
			return outcome{}, err
		}
	}
	report, err := moduleGo(ctx, ".", "run", apidiff, "-m", "-incompatible", before, after)
	return outcome{differences: apiDifferences(report), complete: err == nil}, err
}

func apiDifferences(report string) []difference {
	var found []difference
	for line := range strings.Lines(report) {
		if message := strings.TrimPrefix(strings.TrimSpace(line), "- "); publicAPI.MatchString(message) {
			found = append(found, difference{message: message})
		}
	}
	return found
}
