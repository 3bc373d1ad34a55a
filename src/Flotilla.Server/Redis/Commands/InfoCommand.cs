using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Node.Operations.Meters;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Statistics;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Flotilla.Wire.Resp;
using Field = (string Name, object? Value);

namespace Flotilla.Server.Redis.Commands;

/// <summary><c>INFO</c>. A field whose value this node does not know is left out, and never made up.</summary>
internal static class InfoCommand
{
    /// <summary>The maximum age of another node's status report whose key counts are used.</summary>
    private const int MaxReportAgeMs = 1000;
    private const int ReportPollIntervalMs = 10;
    private const int MaxReportPolls = 25;

    private static readonly string[] Sections =
        ["Server", "Clients", "Memory", "Persistence", "Stats", "Replication", "CPU", "Commandstats", "Errorstats", "Cluster", "Keyspace"];

    public static RedisCommand Info { get; } = new("info", -1, ["loading", "stale"], RunAsync);

    private static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var text = new StringBuilder();
        var requestedNames = RespArguments.Of(command)[1..];
        var quotas = IsWanted("Memory") || IsWanted("Stats") ? await DatabaseQuota.GatherAsync(client) : [];
        foreach (var section in Sections.Where(IsWanted))
        {
            text.Append(text.Length > 0 ? "\r\n" : "").Append("# ").Append(section).Append("\r\n");
            var fields = section == "Keyspace" ? await KeyspaceAsync(client) : FieldsOf(section, client, quotas);
            foreach (var (name, value) in fields.Where(static field => field.Value is not null))
            {
                text.Append(CultureInfo.InvariantCulture, $"{name}:{value}\r\n");
            }
        }

        await client.ReplyVerbatim(text.ToString());

        bool IsWanted(string section)
        {
            if (IsNamed(section) || IsNamed("all") || IsNamed("everything"))
            {
                return true;
            }

            var wantsDefaultSections = requestedNames.Length == 0 || IsNamed("default");
            return wantsDefaultSections && section != "Commandstats";
        }

        bool IsNamed(string name) => Array.Exists(requestedNames, requested => RespArguments.Is(requested, name));
    }

    private static IEnumerable<Field> FieldsOf(string section, RedisClient client, IReadOnlyList<QuotaDocument> quotas) => section switch
    {
        "Server" => ServerOf(client),
        "Clients" =>
        [
            ("connected_clients", client.Server.Clients.Count), ("maxclients", client.Server.Connections.Most),
            ("blocked_clients", client.Server.Clients.Values.Count(static other => other.Blocking.IsBlocked)),
            ("pubsub_clients", client.Server.Clients.Values.Count(static other => other.Subscriptions.Count > 0)),
            ("tracking_clients", client.Server.Tracker.Counts.Clients),
        ],
        "Memory" => MemoryOf(client, quotas),
        "Persistence" => [("loading", client.Server.IsLoading ? 1 : 0), ("aof_enabled", 1)],
        "Stats" => StatsOf(client.Server, evicted: quotas.Sum(static quota => quota.Evicted)),
        "Replication" => ReplicationRole.InfoOf(client),
        "CPU" =>
        [
            ("used_cpu_sys", FixedPoint(Machine.Current.CpuTime.System.TotalSeconds, 6)),
            ("used_cpu_user", FixedPoint(Machine.Current.CpuTime.User.TotalSeconds, 6)),
        ],
        "Commandstats" => RedisCommand.WithSubcommands.Select(entry => CallsOf(entry, client.Server.Metrics.CountsOf(entry))),
        "Errorstats" => client.Server.Metrics.Errors.Select(static one => new Field($"errorstat_{one.Key}", $"count={one.Value}")),
        _ => [("cluster_enabled", client.Ends.IsCluster ? 1 : 0)],
    };

    private static Field[] ServerOf(RedisClient client)
    {
        var (now, started) = (Machine.Current.GetUtcNow(), client.Server.Started);

        // Clients detect a restart by a change of run_id.
        var runId = SHA256.HashData(Encoding.UTF8.GetBytes($"{Machine.Current.Process} {started:O}"));
        return
        [
            ("redis_version", ServerCommands.RedisVersion), ("redis_mode", client.Mode), ("server_name", "flotilla"),
            ("arch_bits", 8 * IntPtr.Size), ("process_id", Machine.Current.Process.Id), ("run_id", Convert.ToHexStringLower(runId)[..40]),
            ("tcp_port", client.Ends.To.Port), ("server_time_usec", (now - DateTimeOffset.UnixEpoch).Ticks / TimeSpan.TicksPerMicrosecond),
            ("uptime_in_seconds", (long)(now - started).TotalSeconds), ("uptime_in_days", (now - started).Days),
            ("flotilla_cluster_id", $"{client.Served.Gateway.Status.ClusterId:x16}"),
        ];
    }

    // Exporters alert when used_memory nears maxmemory, so both describe the limit at which this client's writes would be refused.
    private static Field[] MemoryOf(RedisClient client, IReadOnlyList<QuotaDocument> quotas)
    {
        var nearest = client.Served.Gateway.Status.Memory?.NearestLimit;
        var quota = quotas.FirstOrDefault(one => one.Prefix == DatabaseQuota.Of(client)?.Prefix);

        // A node that is still loading has no memory status. The size of the heap stands in, since the data then takes most of it.
        return
        [
            .. ByteFields("used_memory", quota?.Bytes ?? nearest?.Used ?? GC.GetTotalMemory(forceFullCollection: false)),
            .. ByteFields("used_memory_rss", Machine.Current.ResidentBytes),
            .. (quota?.MaxBytes ?? nearest?.Limit) is { } most ? ByteFields("maxmemory", most) : [],
            ("maxmemory_policy", DatabaseQuota.PolicyOf(client)),
        ];
    }

    private static Field[] StatsOf(RedisServer server, long evicted) =>
    [
        ("total_connections_received", server.Accepted), ("total_commands_processed", server.Metrics.Calls),
        ("instantaneous_ops_per_sec", server.Metrics.CallsPerSecond), ("total_net_input_bytes", server.Metrics.ReceivedBytes),
        ("total_net_output_bytes", server.Metrics.SentBytes), ("rejected_connections", server.Connections.Refused),
        ("evicted_keys", evicted), ("keyspace_hits", server.Metrics.Hits), ("keyspace_misses", server.Metrics.Misses),
        ("pubsub_channels", server.Subscribers.Names(isPattern: false).Count(static name => !ChannelNames.IsSharded(name.Span))),
        ("pubsub_patterns", server.Subscribers.PatternCount),
        ("pubsubshard_channels", server.Subscribers.Names(isPattern: false).Count(static name => ChannelNames.IsSharded(name.Span))),
        ("tracking_total_keys", server.Tracker.Counts.Keys), ("tracking_total_items", server.Tracker.Counts.Items),
        ("tracking_total_prefixes", server.Tracker.Counts.Prefixes),
        ("total_error_replies", server.Metrics.Errors.Sum(static one => one.Value)),
    ];

    private static Field CallsOf(RedisCommand entry, CommandCounts counts)
    {
        var micros = Machine.Current.GetElapsedTime(0, counts.Ticks).TotalMicroseconds;
        var isUnused = counts.Calls + counts.Rejected == 0;
        return ($"cmdstat_{entry.Name}", isUnused
            ? null
            : $"calls={counts.Calls},usec={(long)micros},usec_per_call={FixedPoint(micros / Math.Max(1, counts.Calls), 2)},"
                + $"rejected_calls={counts.Rejected},failed_calls={counts.Failed}");
    }

    /// <summary>The keys that <c>DBSIZE</c> would count in each database, from the counters of one replica of each shard.</summary>
    private static async ValueTask<Field[]> KeyspaceAsync(RedisClient client)
    {
        var (served, status) = (client.Served, client.Served.Gateway.Status);

        // The shards that own slots. The cluster port counts only those for which this node is the master.
        var shards = status.Shards.Where(shard => shard.Ranges is [var (firstSlot, _), ..]
            && (!client.Ends.IsCluster || client.Masters.Of(new Slot((ushort)firstSlot)).IsSelf)).ToArray();

        // Take the counts from the replicas of this node. Null stands for a shard whose count is still missing.
        var counts = Array.ConvertAll(shards, shard => served.Probes?.CountKeys(shard.Shard) is { } here
            ? new ShardKeys(here.Keys, here.Expiring, here.Databases)
            : null);

        // The missing counts come from the reports of other nodes. The first pass uses the reports at hand, the second requests new ones,
        // and later passes wait for those. If a count stays missing, the section is empty.
        var isAnyShardSilent = Array.Exists(shards, shard => !shard.Voters.Except(status.Silent).Any());
        for (var polls = 0; Array.IndexOf(counts, null) >= 0; polls++)
        {
            if (served.Reports is not { } reports || polls > MaxReportPolls || isAnyShardSilent)
            {
                return [];
            }

            if (polls == 1)
            {
                reports.Request();
                await client.FlushAsync();
            }

            await Machine.Current.Delay(polls == 0 ? 0 : ReportPollIntervalMs);
            var reported = reports.All;
            counts = [.. counts.Zip(shards, (known, shard) => known ?? CountOf(shard.Shard, reported))];
        }

        var sharded = new RecordCount(counts.Sum(static shard => shard!.Keys), counts.Sum(static shard => shard!.Expiring), Bytes: 0);
        var databases = counts.SelectMany(static shard => shard!.Databases);
        return [.. Enumerable.Range(0, client.State.DatabaseCount).Select(LineOf)];

        Field LineOf(int number)
        {
            var (keys, expiring, _) = client.State.DatabaseOf(number) is { } database
                ? databases.FirstOrDefault(size => size.Name == database.Name).Count
                : sharded;
            return ($"db{number}", keys == 0 ? null : $"keys={keys},expires={expiring},avg_ttl=0");
        }
    }

    // The counts of the shard's most advanced replica among the recent reports; null if no recent report has the shard.
    private static ShardKeys? CountOf(ShardId shard, IReadOnlyList<ProcessReport> reports)
    {
        var replicas = reports
            .Where(static process => process.AgeMs < MaxReportAgeMs)
            .SelectMany(static process => process.Report.Replicas)
            .Where(replica => replica.Shard == shard && !replica.IsRemoved);
        return replicas.MaxBy(static replica => replica.Applied) is { } newest
            ? new(newest.Keys - newest.DatabaseKeys, newest.ExpiringKeys, newest.Databases)
            : null;
    }

    private static Field[] ByteFields(string name, long bytes)
    {
        // The unit is 1024 to this power: bytes, KiB, MiB, GiB or TiB.
        var power = bytes < 1024 ? 0 : (int)Math.Min(Math.Log2(bytes) / 10, 4);
        var amount = FixedPoint(bytes / Math.Pow(1024, power), decimals: power == 0 ? 0 : 2);
        return [(name, bytes), ($"{name}_human", $"{amount}{"BKMGT"[power]}")];
    }

    private static string FixedPoint(double number, int decimals) => number.ToString($"F{decimals}", CultureInfo.InvariantCulture);

    /// <summary>The key counts of one shard: for its part of the sharded database, and for each other database that it stores.</summary>
    private sealed record ShardKeys(long Keys, long Expiring, IReadOnlyList<DatabaseSize> Databases);
}
