using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Cli.Compatibility;

/// <summary>Switches an existing cluster to the mode that <c>--mode</c> names at this start.</summary>
internal static class ModeAtStart
{
    private static readonly TimeSpan SwitchWait = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// Asks for the switch again and again, until every shard is in the mode, the switch is refused, or <paramref name="stop"/> is
    /// cancelled. Does nothing if all shards are already in the mode.
    /// </summary>
    public static async Task SwitchAsync(FlotillaClientOptions options, string mode, TextWriter log, CancellationToken stop)
    {
        using var client = new FlotillaClient(options with { ReadAttemptTimeout = TimeSpan.FromSeconds(5) });
        try
        {
            var isReported = false;

            // The pause is in the loop's header, so that it also follows a `continue`.
            for (; ; await Task.Delay(RetryInterval, options.TimeProvider, stop))
            {
                var (outcome, config, error) = await client.ConfigAsync(stop);
                if (RefusedException.IsRefusal(outcome, error))
                {
                    await log.WriteLineAsync($"The cluster is not switched to mode {mode}: {error?.Message}", CancellationToken.None);
                    return;
                }

                if (config is not { Shards.Count: > 0 })
                {
                    continue; // The cluster does not answer yet, or does not know its shards yet.
                }

                if (config.Shards.FirstOrDefault(shard => shard.Mode != mode) is not { } unswitched)
                {
                    return; // All shards are in the mode.
                }

                if (!isReported)
                {
                    isReported = true;
                    await log.WriteLineAsync(
                        $"The cluster is in mode {unswitched.Mode}: it is switched to {mode}.", CancellationToken.None);
                }

                var change = await client.SetModeAsync(mode, shard: null, force: false, SwitchWait, stop);
                if (change.Outcome == CallOutcome.Failed)
                {
                    await log.WriteLineAsync($"It stays in mode {unswitched.Mode}: {change.Error?.Message}", CancellationToken.None);
                    return;
                }
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // A switch that has begun continues by itself.
        }
    }
}
