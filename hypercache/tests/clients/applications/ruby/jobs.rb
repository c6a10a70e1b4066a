# The jobs that the Sidekiq process loads. Sidekiq reads the address from REDIS_URL.

# CI installs the distribution's package: 6.4 on Debian 12, and 6.5 on Ubuntu 24.04.
gem "sidekiq", "~> 6.4"
require "sidekiq"

# Sidekiq leaves this thread running, so a late heartbeat could register a stopped process again.
Sidekiq.configure_server do |config|
  config.on(:shutdown) { Thread.list.find { |thread| thread.name == "heartbeat" }.kill.join }
end

# Appends its name to the list "done".
class RecordJob
  include Sidekiq::Job

  def perform(name)
    Sidekiq.redis { |redis| redis.rpush("done", name) }
  end
end

class FailingJob
  include Sidekiq::Job

  def perform
    raise "never"
  end
end
