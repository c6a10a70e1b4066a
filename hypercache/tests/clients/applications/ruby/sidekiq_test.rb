# Sidekiq with its default settings and the queues critical, default and low, on the node that COMPAT_RESP names.

ENV["REDIS_URL"] = "redis://#{ENV.fetch("COMPAT_RESP")}/0"

require "minitest/autorun"
require_relative "jobs"
require "sidekiq/api"

class SidekiqTest < Minitest::Test
  QUEUES = %w[critical default low].freeze

  def teardown
    return unless @process

    Process.kill("KILL", @process)
    Process.wait(@process)
  end

  def test_a_process_works_through_three_queues
    Sidekiq.redis(&:flushall)
    waiting = QUEUES.product([*1..10]).map { |queue, number| [queue, "#{queue} #{number}"] }
    waiting.each { |queue, name| RecordJob.set(queue: queue).perform_async(name) }
    RecordJob.perform_in(3600, "scheduled")
    assert_equal QUEUES.to_h { |queue| [queue, 10] }, Sidekiq::Stats.new.queues

    @process = spawn("sidekiq", "--require", File.join(__dir__, "jobs.rb"), *QUEUES.flat_map { |queue| ["--queue", queue] })
    assert_done waiting.map(&:last)

    # The process now blocks on all three queues with one BRPOP.
    QUEUES.each { |queue| RecordJob.set(queue: queue).perform_async(queue) }
    Sidekiq::ScheduledSet.new.first.add_to_queue
    assert_done [*QUEUES, "scheduled"]

    FailingJob.perform_async
    wait_until("the failed job awaits its retry") { Sidekiq::RetrySet.new.size == 1 }
    assert_equal "never", Sidekiq::RetrySet.new.first["error_message"]

    wait_until("the process has sent a heartbeat") { Sidekiq::ProcessSet.new.size == 1 }
    assert_equal [QUEUES], Sidekiq::ProcessSet.new.map { |process| process["queues"] }
    stop_process
    assert_equal 0, Sidekiq::ProcessSet.new.size
  end

  private

  def assert_done(names)
    wait_until("#{names.size} jobs are done") { Sidekiq.redis { |redis| redis.llen("done") } >= names.size }
    assert_equal names.sort, Sidekiq.redis { |redis| redis.lrange("done", 0, -1) }.sort
    Sidekiq.redis { |redis| redis.del("done") }
  end

  def stop_process
    Process.kill("TERM", @process)
    _, status = Process.wait2(@process)
    @process = nil
    assert_predicate status, :success?
  end

  def wait_until(condition)
    deadline = Time.now + 60
    until yield
      flunk "timed out waiting until #{condition}" if Time.now > deadline
      sleep 0.05
    end
  end
end
