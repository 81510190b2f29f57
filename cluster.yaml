# A Ray cluster for capray on machines that one can reach by ssh: `ray up cluster.yaml`, then see docs/results.md.
# For a cloud, only `provider` changes (type: aws, gcp, azure; Ray's documentation has each one's fields).
cluster_name: capray
provider:
  type: local
  head_ip: 192.0.2.1            # the machine that the sweep's driver runs on
  worker_ips: [192.0.2.2, 192.0.2.3]
auth:
  ssh_user: ubuntu
  ssh_private_key: ~/.ssh/id_ed25519
min_workers: 2                  # all of them, always: capray's actors ask for no processors, so Ray would not start machines for them
max_workers: 2
file_mounts:
  ~/capray: .
  # All machines show one another this token: `ray get-auth-token --generate` makes it. Ray asks for one wherever a local run has left one.
  ~/.ray/auth_token: ~/.ray/auth_token
rsync_exclude: [.venv, results]
setup_commands:
  - cd ~/capray && python3 -m venv .venv && .venv/bin/pip install -q -c constraints.txt -e '.[cluster]'
head_start_ray_commands:
  - ~/capray/.venv/bin/ray stop
  - RAY_AUTH_MODE=token ~/capray/.venv/bin/ray start --head --port=6379 --dashboard-host=127.0.0.1 --autoscaling-config=~/ray_bootstrap_config.yaml
worker_start_ray_commands:
  - ~/capray/.venv/bin/ray stop
  - RAY_AUTH_MODE=token ~/capray/.venv/bin/ray start --address=$RAY_HEAD_IP:6379
