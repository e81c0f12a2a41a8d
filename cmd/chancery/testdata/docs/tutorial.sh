PATH=$PATH:/usr/sbin
export no_proxy=localhost

# nginx leaves the shell's process group, so the test does not stop it.
clean_up() {
	[[ -z ${agent:-} ]] || stop_agent "$agent"
	[[ ! -f nginx.pid ]] || stop_agent "$(<nginx.pid)"
}
trap clean_up EXIT
