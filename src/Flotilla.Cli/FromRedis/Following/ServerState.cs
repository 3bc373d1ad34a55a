using System.Globalization;
using Flotilla.Wire.Resp;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>What <c>INFO</c> says about a Redis server at one moment.</summary>
/// <param name="Replication">The section <c>replication</c>.</param>
/// <param name="Persistence">The section <c>persistence</c>.</param>
/// <param name="CommandStats">The section <c>commandstats</c>.</param>
/// <param name="Stats">The section <c>stats</c>.</param>
internal sealed record ServerState(RespReply Replication, RespReply Persistence, RespReply CommandStats, RespReply Stats)
{
    /// <summary>Commands that change keys without naming them.</summary>
    private static readonly string[] DatabaseCommands = ["swapdb", "flushdb", "flushall"];

    /// <summary>The role, such as <c>master</c>; null if the server does not report it.</summary>
    public string? Role => RedisLink.Field(Replication, "role");

    /// <summary>Identifies the server's history of writes.</summary>
    public string? ReplicationId => RedisLink.Field(Replication, "master_replid");

    /// <summary>For a replica that was promoted, the <see cref="ReplicationId"/> of its former master.</summary>
    public string? FormerReplicationId => RedisLink.Field(Replication, "master_replid2");

    /// <summary>Counts the changes by clients since the last snapshot, in all databases. The expiry of a key does not count.</summary>
    public long Writes => NumberOf(RedisLink.Field(Persistence, "rdb_changes_since_last_save"));

    /// <summary>Changes when a snapshot resets <see cref="Writes"/>.</summary>
    public string LastSave => $"{RedisLink.Field(Persistence, "rdb_last_save_time")} {RedisLink.Field(Persistence, "rdb_saves")}";

    /// <summary>Whether the server counts the calls of each command.</summary>
    public bool CountsCommands => CallsOf("info") > 0;

    /// <summary>Asks a server.</summary>
    public static async Task<ServerState> ReadAsync(Func<string, Task<RespReply>> call) =>
        new(await call("INFO replication"), await call("INFO persistence"), await call("INFO commandstats"), await call("INFO stats"));

    /// <summary>The number of keys that a server has expired or evicted, by its <see cref="Stats"/>.</summary>
    public static long RemovalsIn(RespReply? stats) =>
        NumberOf(RedisLink.Field(stats, "expired_keys")) + NumberOf(RedisLink.Field(stats, "evicted_keys"));

    /// <summary>Says what has happened since an earlier state that may have changed keys without a report; null if nothing has.</summary>
    public string? GapSince(ServerState earlier)
    {
        if (Role != earlier.Role)
        {
            return "is no longer a master";
        }

        if (CallsOf("info") < earlier.CallsOf("info"))
        {
            return "has reset its statistics";
        }

        var command = Array.Find(DatabaseCommands, name => CallsOf(name) != earlier.CallsOf(name));
        return command is null ? null : $"has run {command.ToUpperInvariant()}";
    }

    private static long NumberOf(string? text) => long.TryParse(text, CultureInfo.InvariantCulture, out var number) ? number : 0;

    // The line is like "cmdstat_swapdb:calls=2,usec=11".
    private long CallsOf(string command) =>
        NumberOf(RedisLink.Field(CommandStats, $"cmdstat_{command}")?.Split('=', ',').ElementAtOrDefault(1));
}
