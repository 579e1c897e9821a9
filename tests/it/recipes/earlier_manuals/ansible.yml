- command: >-
    tasklock --require-redis --name migrate --wait 10m --
    tasklock --ok-if-done --name "migrate-{{ release }}" --once-key done --wait 10m --
    /usr/local/bin/migrate.sh
  register: migration
  changed_when: "'is done' not in migration.stderr"
