using Flotilla.Backup.Transport;
using Flotilla.Client;

namespace Flotilla.Cli.Compatibility;

/// <summary>Switches an existing cluster to the mode that <c>--mode</c> names at this start.</summary>
internal static class ModeAtStart
{
    private static readonly TimeSpan Wait = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// Repeats the request until every shard is in the mode, the switch is refused, or <paramref name="stop"/>. Does nothing if
    /// all shards are in it.
    /// </summary>
    public static async Task SwitchAsync(FlotillaClientOptions options, string mode, TextWriter log, CancellationToken stop)
    {
        using var client = new FlotillaClient(options with { ReadAttemptTimeout = TimeSpan.FromSeconds(5) });
        try
        {
            var isReported = false;

            // The pause is in the loop's header, so that it also follows a `continue`.
            for (; ; await Task.Delay(Pause, options.TimeProvider, stop))
            {
                var (outcome, config, error) = await client.ConfigAsync(stop);
                if (RefusedException.IsRefusal(outcome, error))
                {
                    await log.WriteLineAsync($"The cluster is not switched to mode {mode}: {error?.Message}");
                    return;
                }

                if (config is not { Shards.Count: > 0 })
                {
                    continue;
                }

                if (config.Shards.FirstOrDefault(shard => shard.Mode != mode) is not { } other)
                {
                    return;
                }

                if (!isReported)
                {
                    isReported = true;
                    await log.WriteLineAsync($"The cluster is in mode {other.Mode}: it is switched to {mode}.");
                }

                var change = await client.SetModeAsync(mode, shard: null, force: false, Wait, stop);
                if (change.Outcome == CallOutcome.Failed)
                {
                    await log.WriteLineAsync($"It stays in mode {other.Mode}: {change.Error?.Message}");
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
