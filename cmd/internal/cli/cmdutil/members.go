package cmdutil

import (
	"context"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
)

// memberCacheDir returns where clients cache the nodes that they learn, "" if there is no such directory.
func memberCacheDir() string {
	dir, err := config.Dir()
	if err != nil {
		return ""
	}
	return dir
}

// LearnedAddrs returns the cached API addresses of a context's cluster. It sends no request.
func LearnedAddrs(p config.Context) (addrs []string) {
	conn, err := client.New(client.Config{Addrs: p.Addrs, CAFile: p.CA, CacheDir: memberCacheDir()})
	if err != nil {
		return nil // a command that uses the context reports what is wrong with it
	}
	defer conn.Close()
	for _, m := range conn.Members() {
		addrs = append(addrs, m.API)
	}
	return addrs
}

// FollowMembers keeps the client's addresses and CAs current until the command ends. It is for
// commands that run as a service, and may be idle while nodes are replaced.
func (s *Session) FollowMembers() error {
	conn, err := s.Client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(s.Context.Context)
	done := make(chan struct{})
	go func() {
		defer close(done)
		conn.FollowMembers(ctx)
	}()
	s.stopFollowing = func() {
		cancel()
		<-done
	}
	return nil
}
