using Flotilla.Backup.Folders;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>The clock of the machine that runs <c>backup</c> or <c>restore</c> has no effect.</summary>
public sealed class Wrong_clocks
{
    private const long HourMs = 3_600_000;

    private readonly string _file = Path.Combine(Terminal.TempDir(), "b");

    [Theory, InlineData(48), InlineData(-48)]
    public async Task Restored_records_keep_their_expiry_times_and_expired_ones_stay_away(int hoursAhead)
    {
        var clock = new ManualClock(Pauses.Skipped);
        await using var original = await NodeProxy.StartAsync(clock);
        await RunAsync(original, 0, "put", "hour", "v", "--ttl", "1h");
        await RunAsync(original, 0, "put", "minute", "v", "--ttl", "1m");
        await SendRedisAsync(original, "list", $"RPUSH list a\r\nPEXPIRE list {HourMs}\r\n");
        await RunAsync(original, 0, "backup", _file);
        var backedUp = (await Samples.ReadAsync(_file)).Records;

        clock.Advance(TimeSpan.FromMinutes(2));
        await using var restored = await NodeProxy.StartAsync(clock);
        Assert.Matches("restored 2 of 3 records.* 1 left out that have expired", await RunAsync(restored, hoursAhead, "restore", _file));
        await RunAsync(restored, 0, "backup", _file);
        var records = (await Samples.ReadAsync(_file)).Records;
        Assert.Equal(["hour", "list"], records.Keys);
        Assert.All(records, record => Assert.InRange(record.Value.ExpiresAtMs - backedUp[record.Key].ExpiresAtMs, 0, 5000));
    }

    [Theory, InlineData(48), InlineData(-48)]
    public async Task A_restored_idempotency_key_keeps_the_rest_of_its_lifetime(int hoursAhead)
    {
        var clock = new ManualClock(Pauses.Skipped);
        await using var original = await ProxiedCluster.StartAsync(1, shards: 1, clock);
        var increment = Command.Increment(Samples.Bytes("n"), 1) with { WriteIdentity = new WriteIdentity.ByKey(Samples.Bytes("id")) };
        await original.Nodes.RunAsync(nodes => nodes[0].Gateway.ExecuteAsync(increment, CallOptions.Default).AsTask());
        await RunAsync(original[0], 0, "backup", _file);

        // The time between the backup and the restore does not count against the key.
        clock.Advance(TimeSpan.FromHours(2));
        await using var restored = await ProxiedCluster.StartAsync(1, shards: 1, clock);
        await RunAsync(restored[0], hoursAhead, "restore", _file);
        await restored.Nodes.RunAsync(nodes => nodes[0].Gateway.ExecuteAsync(increment, CallOptions.Default).AsTask());
        Assert.Equal("1", restored[0].Get("n"));
    }

    [Theory, InlineData(48), InlineData(-48)]
    public async Task A_backup_is_named_by_the_time_of_the_cluster(int hoursAhead)
    {
        await using var server = await NodeProxy.StartAsync();
        var folder = Terminal.TempDir() + "/";
        await RunAsync(server, hoursAhead, "backup", folder);
        var name = BackupName.Parse(Path.GetFileName(Assert.Single(Directory.GetFiles(folder))))!;
        Assert.InRange((name.Begun - server.Clock.GetUtcNow()).Duration(), TimeSpan.Zero, TimeSpan.FromMinutes(1));
    }

    [Theory, InlineData(48), InlineData(-48)]
    public async Task A_record_keeps_its_time_to_live_if_the_time_is_corrected_before_its_put_succeeds(int hours)
    {
        await using var server = await NodeProxy.StartAsync();
        var clock = new WrongClock(server.Clock, TimeSpan.FromHours(hours));
        server.Script = _ =>
        {
            var isFirst = clock.Ahead != TimeSpan.Zero;
            clock.Ahead = TimeSpan.Zero;
            return isFirst ? new Twist.Break(Apply: false) : null;
        };
        using var client = new FlotillaClient(new FlotillaClientOptions
        {
            Endpoints = [server.Address],
            TimeProvider = clock,
            ExactlyOnce = false,
        });
        using var halt = new CancellationTokenSource();
        var budget = new RetryBudget(TimeSpan.FromMinutes(1), clock, static _ => { });
        var puts = new BulkPuts(new ClientTransport(client), workers: 1, budget, static (_, _) => true, halt);
        puts.Start();
        await puts.AddAsync(new OutgoingRecord(Samples.Bytes("k"), Samples.Bytes("v"), clock.UtcMs() + HourMs));
        await puts.CompleteAsync();

        await RunAsync(server, 0, "backup", _file);
        Assert.InRange((await Samples.ReadAsync(_file)).Records["k"].ExpiresAtMs - server.Clock.UtcMs(), HourMs - 9000, HourMs + 9000);
    }

    private static async Task<string> RunAsync(NodeProxy server, int hoursAhead, params string[] arguments)
    {
        var result = await Terminal.RunAsync(arguments, server.Env.With(new WrongClock(server.Clock, TimeSpan.FromHours(hoursAhead))));
        Assert.True(result.Exit == 0, result.Err);
        return result.Err;
    }

    private static async Task SendRedisAsync(NodeProxy server, string key, string commands)
    {
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = server.Clock });
        var result = await client.SendRedisAsync(Samples.Bytes(key), Samples.Bytes(commands), null, TestContext.Current.CancellationToken);
        Assert.Null(result.Error);
    }
}
