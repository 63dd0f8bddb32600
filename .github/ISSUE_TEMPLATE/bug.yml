name: Bug
description: kcluster fails, or does something else than its manual says.
labels: [bug]
body:
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error message. With `--debug`, a command prints its traceback.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Commands or code that show it
      description: If a Kafka client takes part, name its library and version.
      render: shell
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of kcluster doctor
      description: Run `kcluster doctor`, with `-c NAME` if your cluster is not `dev`. Remove paths and names that you do not want to publish.
      render: text
    validations:
      required: true
  - type: textarea
    id: events
    attributes:
      label: Events of the cluster
      description: If a cluster misbehaved, add the output of `kcluster events`.
      render: text
