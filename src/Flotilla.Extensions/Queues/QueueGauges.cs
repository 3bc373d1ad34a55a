using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>
/// Reports the depth and age of the queues that this process works on. It asks the cluster only while a metrics listener is subscribed.
/// Thread-safe.
/// </summary>
internal sealed class QueueGauges : IDisposable
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

    // The latest reading of each queue. It is static, because a process can have several hosts, but each gauge must exist only once.
    private static readonly ConcurrentDictionary<(QueueGauges Owner, string Queue), QueueDocument> Latest = [];

    private static readonly ObservableGauge<long> Depth = Instruments.Meter.CreateObservableGauge(
        "flotilla.queue.depth", () => Latest.Values.SelectMany(DepthsOf), "{job}", "Jobs in a queue, by state.");

    private static readonly ObservableGauge<double> Age = Instruments.Meter.CreateObservableGauge(
        "flotilla.queue.age", () => Latest.Values.Select(AgeOf), "s", "How long the oldest due job has been waiting for a worker.");

    private readonly CancellationTokenSource _disposed = new();

    /// <summary>Starts to report the queues.</summary>
    public QueueGauges(FlotillaClient client, IReadOnlyList<QueueKeys> queues)
    {
        foreach (var queue in queues)
        {
            Detached.Start(() => FollowAsync(client, queue));
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _disposed.Cancel();

    private static KeyValuePair<string, object?> TagOf(QueueDocument queue) => new(MeasuredJob.QueueTag, queue.Name);

    private static Measurement<double> AgeOf(QueueDocument queue) => new(queue.AgeMs / 1000.0, TagOf(queue));

    private static Measurement<long>[] DepthsOf(QueueDocument queue)
    {
        return
        [
            Of(JobState.Waiting, queue.Waiting),
            Of(JobState.Delayed, queue.Delayed),
            Of(JobState.Running, queue.Running),
            Of(JobState.Dead, queue.Dead),
        ];

        Measurement<long> Of(JobState state, long jobs) => new(jobs, TagOf(queue), new("flotilla.job.state", JobKey.NameOf(state)));
    }

    private async Task FollowAsync(FlotillaClient client, QueueKeys queue)
    {
        try
        {
            while (true)
            {
                var isWanted = Depth.Enabled || Age.Enabled;
                var read = isWanted ? await client.QueuesAsync(queue.Prefix, queue.Name, cancel: _disposed.Token) : default;
                var document = read.Document?.Queues[0];
                if (document is null)
                {
                    // During an outage, report nothing rather than an outdated value.
                    Latest.TryRemove((this, queue.Name), out _);
                }
                else if (document.Counted)
                {
                    Latest[(this, queue.Name)] = document;
                }

                // Counted is false while the node is still counting the jobs. The finished count is then requested soon.
                var pause = document is { Counted: false } ? Interval / 10 : Interval;
                await Task.Delay(pause, client.Options.TimeProvider, _disposed.Token);
            }
        }
        catch (Exception failure) when (failure is OperationCanceledException or ObjectDisposedException)
        {
            Latest.TryRemove((this, queue.Name), out _);
        }
    }
}
