using System.Globalization;
using Flotilla.Backup.Transport;

namespace Flotilla.Cli.Scaling;

/// <summary>
/// The control loop of the autoscaler. It reads the state of a cluster, decides on a size, and takes one step at a time. It remembers only
/// what it has last logged, so a controller that replaces it, or runs beside it, makes the same decisions.
/// </summary>
/// <param name="cluster">The cluster.</param>
/// <param name="rules">When the cluster gets more or fewer nodes.</param>
/// <param name="fleet">Starts and stops nodes; null to report decisions only.</param>
/// <param name="log">Receives each decision, and the reason for doing nothing whenever it changes.</param>
internal sealed class Scaler(ScaledCluster cluster, ScaleRules rules, IFleet? fleet, TextWriter log)
{
    private static readonly TimeSpan TickInterval = TimeSpan.FromSeconds(2);

    private string? _lastMessage;
    private ScaleWish? _lastLoggedWish;

    /// <summary>Whether a final refusal ends the run. A controller inside <c>dev</c> or <c>master</c> only logs it.</summary>
    public bool EndsWhenRefused { get; init; }

    /// <summary>Runs until it is asked to stop.</summary>
    /// <exception cref="RefusedException">Only with <see cref="EndsWhenRefused"/>.</exception>
    public async Task RunAsync(CancellationToken stop)
    {
        try
        {
            while (true)
            {
                try
                {
                    await TickAsync(stop);
                }
                catch (Exception e) when (!stop.IsCancellationRequested && !(EndsWhenRefused && e is RefusedException))
                {
                    // Report every failure, such as a port in use or a full disk, and continue.
                    await LogAsync($"This step has failed, and is tried again: {e.Message}");
                }

                await Task.Delay(TickInterval, cluster.Time, stop);
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // A change that has begun continues by itself, and the next controller does the rest.
        }
    }

    private async Task TickAsync(CancellationToken stop)
    {
        var (info, problem) = await cluster.DescribeAsync(stop);
        if (info is null)
        {
            await SayAsync(problem!, stop);
            return;
        }

        var decision = ScaleDecision.Of(info, rules);
        if (decision.Wish is not { } wish)
        {
            await SayAsync(decision.Why, stop);
            return;
        }

        // While the cluster changes, the reason may change although the wanted size does not.
        if (_lastLoggedWish != wish)
        {
            _lastLoggedWish = wish;
            await SayAsync(decision.Why, stop);
        }

        if (fleet is not null && ScaleStep.Next(info, wish) is { } step)
        {
            var failure = await TakeAsync(step, info, stop);
            if (failure is not null)
            {
                await SayAsync(failure, stop);
            }
        }
    }

    /// <summary>Takes a step, or begins it. Returns null, or the reason for a failure.</summary>
    private async Task<string?> TakeAsync(ScaleStep step, ClusterInfo info, CancellationToken stop)
    {
        switch (step)
        {
            case ScaleStep.StartNodes start:
                return await fleet!.StartAsync(start.Total, info, stop);
            case ScaleStep.AddShard add:
                return await cluster.AddShardAsync(add.Number, add.At, stop);
            case ScaleStep.RemoveShard remove:
                return await cluster.RemoveShardAsync(remove.Number, stop);
            case ScaleStep.EndNode end:
                // Stop the process only after the shards' leaders have confirmed the removal. The node then has no replicas, and gets none.
                var (isDone, problem) = await cluster.RemoveNodeAsync(end.Node.Name, stop);
                return isDone ? await fleet!.EndAsync(end.Node, end.Left, stop) : problem;
            default:
                throw new ArgumentOutOfRangeException(nameof(step));
        }
    }

    /// <summary>Logs a message and shows it in the web console, unless it repeats the last message.</summary>
    private async Task SayAsync(string text, CancellationToken stop)
    {
        if (await LogAsync(text))
        {
            await cluster.NoteAsync(text, stop);
        }
    }

    /// <summary>Logs a message. False if it is the same as the last one.</summary>
    private async Task<bool> LogAsync(string text)
    {
        if (_lastMessage == text)
        {
            return false;
        }

        _lastMessage = text;
        var time = cluster.Time.GetUtcNow().ToString("yyyy-MM-ddTHH:mm:ssZ", CultureInfo.InvariantCulture);
        await log.WriteLineAsync($"{time} autoscale: {text}");
        return true;
    }
}
