# scripts/test/token-pods runs this page with kube-apiserver and pods.
agents=()
clean_up() {
	local agent
	for agent in "${agents[@]}"; do stop_agent "$agent"; done
}
trap clean_up EXIT

report_keys() {
	local machine
	for machine in cp1 cp2 cp3; do
		chancery --context ./consumer-k8s.context consumer run k8s --instance $machine --out $machine.json --once
	done
}

start_consumers() {
	local machine
	for machine in cp1 cp2 cp3; do
		(exec chancery --context ./consumer-k8s.context consumer run k8s --instance $machine --out $machine.json) >$machine.log 2>&1 &
		agents+=($!)
	done
}
