# Build the manual with `mkdocs build`, or preview it with `mkdocs serve`. Both need the extra `docs`.
site_name: capray
site_description: The CAP theorem as a measured, reproducible experiment
site_dir: build/manual
use_directory_urls: false
strict: true
theme:
  name: material
  font: false # The pages load nothing from other hosts.
  features: [content.code.copy, navigation.sections]
markdown_extensions: [tables, pymdownx.highlight, pymdownx.superfences]
validation:
  omitted_files: warn
  anchors: warn
nav:
  - index.md
  - Tutorials:
      - getting-started.md
      - play.md
      - python.md
      - own-policy.md
  - How-to guides:
      - sweeps.md
      - results.md
      - ray-cluster.md
      - real-servers.md
      - config.md
      - failover.md
      - choosing.md
      - stories.md
      - histories.md
      - searching.md
      - latency.md
      - extending.md
      - adding-a-database.md
      - course.md
      - troubleshooting.md
  - Reference:
      - reference/cli.md
      - reference/api.md
      - reference/replica-api.md
      - public-api.md
      - Policies:
          - policies.md
          - abd: reference/policies/abd.md
          - cassandra: reference/policies/cassandra.md
          - crdt: reference/policies/crdt.md
          - dynamo: reference/policies/dynamo.md
          - etcd: reference/policies/etcd.md
          - kafka: reference/policies/kafka.md
          - mongodb: reference/policies/mongodb.md
          - mysql: reference/policies/mysql.md
          - omnipaxos: reference/policies/omnipaxos.md
          - patroni: reference/policies/patroni.md
          - postgres: reference/policies/postgres.md
          - rdbms: reference/policies/rdbms.md
          - redis: reference/policies/redis.md
          - write-all: reference/policies/write-all.md
          - zookeeper: reference/policies/zookeeper.md
      - reference/clients.md
      - scenarios.md
      - faults.md
      - measures.md
      - incidents.md
      - glossary.md
  - Explanations:
      - architecture.md
      - main-experiment.md
      - measured-servers.md
      - postgres.md
      - mysql.md
      - mongodb.md
      - kafka.md
      - cassandra.md
      - speed.md
      - related-tools.md
  - contributing.md
