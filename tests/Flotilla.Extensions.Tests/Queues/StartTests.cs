using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>Workers in an application that is still starting, fails to start, or is disposed of without a shutdown.</summary>
public sealed class StartTests(SharedCluster shared) : QueueTest(shared)
{
    [Theory, InlineData(false), InlineData(true)]
    public async Task No_job_is_claimed_until_the_last_service_has_started(bool fails)
    {
        await Db.EnqueueAsync(Emails, "a");
        var before = await JobsAsync(JobState.Waiting);
        await using var app = new WorkerApp(
            Shared.Cluster.ConnectionString, Own, addServices: services => services.AddHostedService(_ => new LastStep(MigrateAsync)));
        if (fails)
        {
            await Assert.ThrowsAsync<IOException>(app.StartAsync);
            await app.Host.StopAsync();
            Assert.Equal(before, await JobsAsync(JobState.Waiting));
            Assert.Empty(app.Calls);
        }
        else
        {
            await app.StartAsync();
            await DrainedAsync();
        }

        // This takes as long as a worker that starts later needs for a job.
        async Task MigrateAsync()
        {
            var otherPrefix = SharedCluster.NewPrefix();
            await using var other = await new WorkerApp(Shared.Cluster.ConnectionString, otherPrefix).StartAsync();
            await Db.EnqueueAsync(new JobQueue<string>(Emails.Name, otherPrefix), "b");
            await Shared.UntilAsync(otherPrefix + "done/", static records => records.Count == 1, "the other worker has run its job");
            Assert.Equal(before, await JobsAsync(JobState.Waiting));
            if (fails)
            {
                throw new IOException("The migration has failed.");
            }
        }
    }

    [Fact]
    public async Task A_host_that_is_only_disposed_of_returns_its_jobs_with_their_attempts()
    {
        await Db.EnqueueAsync(Emails, "a");
        var before = await JobsAsync(JobState.Waiting);
        var app = await StartAsync(static (_, _, cancel) => Task.Delay(Timeout.Infinite, cancel), time: new UnhurriedClock());
        await app.CalledAsync(1);

        await ((IAsyncDisposable)app.Host).DisposeAsync();
        Assert.Equal(before, await JobsAsync(JobState.Waiting));
    }

    /// <summary>A service that works in the last phase of the application's start.</summary>
    private sealed class LastStep(Func<Task> work) : IHostedLifecycleService
    {
        public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StartedAsync(CancellationToken cancellationToken) => work();

        public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
