# A sweep as a job of KubeRay. This file has not been run on Kubernetes.
# docs/ray-cluster.md says how to build the image and where the results go.
apiVersion: ray.io/v1
kind: RayJob
metadata: {name: my-experiment}
spec:
  entrypoint: python /home/ray/my_experiment.py --out /results/mine
  shutdownAfterJobFinishes: true
  rayClusterSpec:
    rayVersion: "2.61.0"
    authOptions: {mode: token}
    enableInTreeAutoscaling: true
    headGroupSpec:
      rayStartParams: {num-cpus: "0", disable-usage-stats: "true"}
      template:
        spec:
          securityContext: {fsGroup: 100}
          containers:
            - name: head
              image: my-capray-image
              resources: {limits: {cpu: 2, memory: 8Gi}}
              volumeMounts: [{name: results, mountPath: /results}]
          volumes: [{name: results, persistentVolumeClaim: {claimName: capray-results}}]
    workerGroupSpecs:
      - groupName: workers
        minReplicas: 0
        maxReplicas: 10
        template:
          spec:
            containers:
              - name: worker
                image: my-capray-image
                resources: {limits: {cpu: 8, memory: 16Gi}}
