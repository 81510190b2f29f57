scope: shop
name: db1
etcd3:
  hosts: db1:2379,db2:2379,db3:2379
bootstrap:
  dcs:
    ttl: 40
    loop_wait: 10
    retry_timeout: 15
    postgresql:
      use_pg_rewind: true
watchdog:
  mode: automatic
