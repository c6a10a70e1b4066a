# The jobs that the Sidekiq process loads. Sidekiq reads the address from REDIS_URL.

# The version in Debian 12, from which CI installs it.
gem "sidekiq", "~> 6.4.1"
require "sidekiq"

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
