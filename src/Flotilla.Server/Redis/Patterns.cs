using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Bounds the time of <see cref="Glob"/> patterns. A match can take the product of both lengths, and other clients wait meanwhile. In a
/// transaction it would run on the replicas: all shards of their loop would wait, and again whenever the log is replayed.
/// </summary>
internal static class Patterns
{
    /// <summary>The most bytes of a pattern from its first special character on.</summary>
    private const int MaxBytes = 512;

    /// <summary>Whether a command has the option <c>MATCH</c>. It then runs here, and not on the loop of a replica.</summary>
    public static bool HasMatch(DataCommand data, RespCommand command)
    {
        var has = false;
        for (var i = data.MatchFrom; i > 0 && i < command.Count; i += 2)
        {
            has |= ConnectionCommands.Is(command[i], "match");
        }

        return has;
    }

    /// <summary>Why a command is refused because of a pattern; null if it is not.</summary>
    public static string? Refusal(RedisClient client, RedisCommand entry, RespCommand command)
    {
        // Options come in pairs of a name and a value.
        var (first, step) = entry.Data is { } data ? (data.MatchFrom + 1, data.MatchFrom > 0 ? 2 : 0) : entry.Name switch
        {
            "keys" or "psubscribe" => (1, 1),
            "pubsub" when ConnectionCommands.Is(command[1], "channels") => (2, 1),
            "scan" => (3, 2),
            _ => default,
        };
        for (var i = first; step > 0 && i < command.Count; i += step)
        {
            if (step == 2 && !ConnectionCommands.Is(command[i - 1], "match"))
            {
                continue;
            }

            if (entry.Data is not null && client.Transaction.IsOpen)
            {
                return "ERR HSCAN with MATCH is not allowed inside a transaction";
            }

            if (command[i].Length - Glob.PrefixOf(command[i]).Length > MaxBytes)
            {
                return $"ERR a pattern may have {MaxBytes} bytes from its first special character on";
            }
        }

        return null;
    }
}
