# A Ray cluster for capray on machines that you can reach with ssh. Fill in the addresses and the ssh
# user, and run `ray up cluster.yaml`.
#
# For a cloud (`type: aws`, `gcp` or `azure`), replace `provider` as Ray's documentation describes,
# and move `min_workers` into the worker's entry under `available_node_types`. For a cloud, Ray
# ignores a `min_workers` at the top level, and its default worker type keeps no machine running.
cluster_name: capray
provider:
  type: local
  head_ip: 192.0.2.1            # The sweep's driver runs on this machine.
  worker_ips: [192.0.2.2, 192.0.2.3]
auth:
  ssh_user: ubuntu
  # `ray up` copies this key to the head, where every job can read it. Use it for this cluster alone.
  ssh_private_key: ~/.ssh/capray_cluster
# With a smaller minimum, the autoscaler starts the other workers when a sweep needs them.
min_workers: 2
max_workers: 2
file_mounts:
  ~/capray: .
  # The machines authenticate to each other with this token. Create it with
  # `ray get-auth-token --generate`.
  ~/.ray/auth_token: ~/.ray/auth_token
# The machines get your clone without these files, and without those that a `.gitignore` lists. rsync
# reads neither `.git/info/exclude` nor your global ignore file, so add any other private file here.
rsync_exclude: [.git, ".env*", ".venv*", results]
rsync_filter: [.gitignore]
setup_commands:
  - cd ~/capray && python3.14 -m venv .venv && .venv/bin/pip install -q -c constraints.txt -e '.[cluster]'
head_start_ray_commands:
  - ~/capray/.venv/bin/ray stop
  # With `type: local`, Ray's newer autoscaler counts the head as a worker and never starts the last one.
  - RAY_enable_autoscaler_v2=0 RAY_AUTH_MODE=token ~/capray/.venv/bin/ray start --head --disable-usage-stats --port=6379 --dashboard-host=127.0.0.1 --autoscaling-config=~/ray_bootstrap_config.yaml
worker_start_ray_commands:
  - ~/capray/.venv/bin/ray stop
  - RAY_AUTH_MODE=token ~/capray/.venv/bin/ray start --address=$RAY_HEAD_IP:6379
