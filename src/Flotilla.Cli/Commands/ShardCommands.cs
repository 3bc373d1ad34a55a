using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary>Shared parts of the commands that name a shard.</summary>
internal static class ShardCommands
{
    private const int MaxShard = 1 << 20;

    /// <summary>Reads and checks the shard's number.</summary>
    public static int Number(string? text) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var shard) && shard is >= 1 and <= MaxShard
            ? shard
            : throw new UsageException($"SHARD: a number from 1 to {MaxShard} is needed, not '{text}'");

    /// <summary>Prints the answer. Returns the exit code.</summary>
    public static int Show(Invocation invocation, DocumentResult<ShardLifeDocument> result)
    {
        if (result.Document is not { } shard)
        {
            if (result.Outcome == CallOutcome.NotFound)
            {
                invocation.Shell.Err.WriteLine($"not found: {result.Error?.Message}");
                return ExitCode.NotFound;
            }

            return CommonFlags.Explain(invocation, result.Outcome, result.Error, "flotilla status shows the shards");
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, shard);
        }
        else
        {
            var location = shard.Node is { } node ? $", created at {node}" : "";
            invocation.Shell.Out.WriteLine(Printable.Field($"shard {shard.Shard} is {shard.State}{location}"));
        }

        return ExitCode.Done;
    }
}
