using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Bounds the time for matching <see cref="Glob"/> patterns. A match can take time proportional to the product of both lengths, and other
/// clients wait meanwhile. So long patterns are refused. Replicas also limit the steps of a match themselves, but replicas of earlier
/// releases do not, so no pattern may reach the log of a shard that can still have such replicas.
/// </summary>
internal static class Patterns
{
    /// <summary>The maximum length of a pattern, counted from its first special character.</summary>
    private const int MaxBytes = 512;

    // The distances between the arguments that may be patterns.
    private const int NoPatterns = 0;
    private const int EveryArgument = 1;
    private const int OptionPairs = 2; // Options are pairs of a name and a value. Only the value after MATCH is a pattern.

    /// <summary>Why a command is refused because of a pattern; null if it is not.</summary>
    public static string? Refusal(RedisClient client, RedisCommand entry, RespCommand command)
    {
        var (first, step) = PatternPositions(entry, command);
        if (step == NoPatterns)
        {
            return null;
        }

        for (var i = first; i < command.Count; i += step)
        {
            if (step == OptionPairs && !RespArguments.Is(command[i - 1], "match"))
            {
                continue;
            }

            // A transaction needs the log.
            var isInShardedTransaction = entry.Data is not null && client is { Transaction.IsOpen: true, State.Database: null };
            if (isInShardedTransaction && !client.Server.Context.CapabilitiesOf(client.State.SlotOf(entry, command)!.Value).UsesLog)
            {
                return "ERR HSCAN with MATCH is not allowed inside a transaction in mode quorum or async";
            }

            if (command[i].Length - Glob.PrefixOf(command[i]).Length > MaxBytes)
            {
                return $"ERR a pattern may have at most {MaxBytes} bytes from its first special character on";
            }
        }

        return null;
    }

    // The patterns are at the arguments First, First + Step and so on.
    private static (int First, int Step) PatternPositions(RedisCommand entry, RespCommand command)
    {
        if (entry.Data is { } data)
        {
            return (data.MatchFrom + 1, data.MatchFrom > 0 ? OptionPairs : NoPatterns);
        }

        return entry.Name switch
        {
            "keys" or "psubscribe" => (1, EveryArgument),
            "pubsub" when RespArguments.Is(command[1], "channels") || RespArguments.Is(command[1], "shardchannels") => (2, EveryArgument),
            "scan" => (3, OptionPairs),
            _ => (0, NoPatterns),
        };
    }
}
