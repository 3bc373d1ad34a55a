using System.Net;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using static Flotilla.Node.Tests.Quotas.QuotaSteps;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Quotas;

/// <summary>Quotas that refuse growth, and how they count.</summary>
public sealed class RefusingQuotaTests
{
    private static readonly string Value = new('x', 100);

    [SimulatedFact, Trait("Hazard", "101")]
    public async Task A_full_quota_refuses_puts_and_whole_transactions_by_name_until_records_are_deleted()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await cluster[0].Gateway.WriteKeysAsync(90, Value, "orders/");
        await cluster.SetQuotaAsync("orders/", 3000);
        using var http = cluster.HttpTo(1);
        using var put = await http.PutAsync("/kv/orders/new", new StringContent("""{"value":"1"}"""));
        Assert.Equal(HttpStatusCode.TooManyRequests, put.StatusCode);
        Assert.Matches("the quota for .*orders/.* is full", await put.Content.ReadAsStringAsync());

        using var channel = new RpcChannel(cluster[2].Rpc);
        var request = new PutRequest { Key = ByteString.CopyFromUtf8("orders/new") };
        var refusal = await Assert.ThrowsAsync<RpcException>(() => channel.UnaryAsync("/flotilla.v1.KV/Put", request, PutResponse.Parser));
        Assert.Contains("the quota for \"orders/\" is full", refusal.Message, StringComparison.Ordinal);

        var puts = Enumerable.Range(0, 9).Select(static i => $"free{i}").Append("orders/new")
            .Select(static key => $$"""{"op":"put","key":"{{key}}","value":"1"}""");
        using var body = new StringContent($$"""{"atomic":true,"commands":[{{string.Join(',', puts)}}]}""");
        using var batch = await http.PostAsync("/batch", body);
        Assert.Matches("the quota for .*orders/.* is full", await batch.Content.ReadAsStringAsync());
        using var redis = await cluster.RedisToAsync(2);
        Assert.Matches("^-OOM the quota for \"orders/\" is full", await redis.CallAsync("MSET", "free1", "1", "orders/new", "1"));
        Assert.Equal("+OK +QUEUED +QUEUED -OOM", await CallAsync(redis, "MULTI", "SET free3 1", "SET orders/new 1", "EXEC"));
        Assert.Equal("*[] +OK -OOM :1", await CallAsync(redis, "KEYS free*", "SET free 1", "RENAME free orders/new", "EXISTS free"));
        Assert.Contains(cluster.Nodes(), static node => node.Warns("is full in shard"));

        Assert.Equal(":90", await redis.CallAsync(["DEL", .. await redis.CallWordsAsync("KEYS orders/*")]));
        await Claim.PassAsync(0.05); // A shard counts its part of a transaction when it has heard of the outcome.
        await cluster[1].Gateway.WriteAsync("orders/new", Value);
        Assert.InRange((await cluster.QuotaAsync("orders/")).Refused, 6, 11);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "101")]
    public async Task What_adds_nothing_goes_on_and_so_do_other_keys_of_the_same_pipeline()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: WithSmallCache);
        using var client = await cluster.DatabaseAtAsync(1);
        _ = await CallAsync(client, "RPUSH q:jobs 1 2 3 4", "SET q:n 1", "SET q:lock me", "RPUSH free 1");
        await cluster[0].Gateway.WriteKeysAsync(300, Value, Database + "q:filler");
        await cluster.SetQuotaAsync(Database + "q:", 35_000);
        Assert.Equal(
            ":2 -OOM +OK $1 $4 -OOM -OOM :1 :1 :1 -OOM $me",
            await CallAsync(
                client, "INCR q:n", "RPUSH q:jobs 5", "SET other 1", "LPOP q:jobs", "RPOPLPUSH q:jobs q:active", "RPOPLPUSH free q:jobs",
                "INCR q:new", "PEXPIRE q:lock 9000", "COPY q:lock copy", "EXISTS free", "COPY copy q:copy", "GET q:lock"));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "101")]
    public async Task A_script_is_refused_whole_unless_it_begins_by_removing_and_far_beyond_the_quota_it_must_not_grow()
    {
        const string Finish = "EVAL redis.call('lpop','q:jobs')return(redis.call('rpush','q:done','longer')) 0";
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await cluster.DatabaseAtAsync(0);
        _ = await CallAsync(client, "RPUSH q:jobs 1 2 3 4", $"SET q:filler {new string('x', 1000)}");
        await cluster.SetQuotaAsync(Database + "q:", 1000);
        Assert.Matches(
            "^-OOM the quota for .q:. in database 1 is full",
            await client.CallAsync("EVAL", "redis.call('set', 'free', 1) redis.pcall('set', 'q:new', 1)", "0"));
        Assert.Equal(":0 +OK :1", await CallAsync(client, "EXISTS free q:new", "EVAL return(redis.call('set','free',1)) 0", Finish));

        await cluster.SetQuotaAsync(Database + "q:", 900);
        Assert.Equal("-OOM :3 $2", await CallAsync(client, Finish, "LLEN q:jobs", "EVAL return(redis.call('lpop','q:jobs')) 0"));
    }

    [SimulatedFact, Trait("Hazard", "101")]
    public async Task A_burst_exceeds_a_quota_by_one_write_at_most()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster.SetQuotaAsync("k", 5000);
        var answers = await Task.WhenAll(Enumerable.Range(100, 400).Select(i => cluster[i % 3].Gateway.PutAsync($"k{i}", Value).AsTask()));
        Assert.Equal(49, answers.Count(static answer => answer.Result.Code == ResultCode.Ok));
        Assert.Equal(351, answers.Count(static answer => answer.Result.Reason is Reason.OverQuota { NeedsSpace: true }));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "101")]
    public async Task So_does_a_burst_of_small_commands_that_make_large_values()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster.SetQuotaAsync(Database, 100_000);
        var clients = await Task.WhenAll(Enumerable.Range(0, 20).Select(i => cluster.DatabaseAtAsync(i % 3)));
        _ = await Task.WhenAll(clients.Select(static (client, i) => client.CallAsync("SETRANGE", $"k{i}", "90000", "x")));
        Assert.Equal(2, (await cluster.QuotaAsync(Database)).Keys);
        Array.ForEach(clients, static client => client.Dispose());
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "101")]
    public async Task A_lease_is_renewed_in_a_full_quota_but_its_record_does_not_grow()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        await cluster[0].Gateway.WriteAsync("lease", "ann");
        await cluster.SetQuotaAsync("lease", 1);
        using var http = cluster.HttpTo(0);
        http.DefaultRequestHeaders.IfMatch.Add((await http.GetAsync("/kv/lease")).Headers.ETag!);
        using var longer = await http.PutAsync("/kv/lease", new StringContent("""{"value":"anna"}"""));
        using var renewed = await http.PutAsync("/kv/lease", new StringContent("""{"value":"ann","ttlSeconds":9}"""));
        Assert.Equal((HttpStatusCode.TooManyRequests, HttpStatusCode.OK), (longer.StatusCode, renewed.StatusCode));
    }

    [SimulatedFact, Slow, Trait("Hazard", "101")]
    public async Task The_count_equals_a_scan_after_writes_during_the_count_restarts_and_moves()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2, change: WithSmallCache);
        using var client = await cluster.RedisToAsync(0);
        await cluster[0].Gateway.WriteKeysAsync(1500, Value, "a/");
        _ = await client.CallAsync("EVAL", "for i = 1, 900 do redis.call('zadd', KEYS[1], i, ('x'):rep(90) .. i) end", "1", "a/set");
        var writing = cluster[1].Gateway.WriteKeysAsync(2000, "shorter", "a/");
        await cluster.SetQuotaAsync("a/", 1 << 30);
        await writing;
        _ = await CallAsync(client, "ZREMRANGEBYRANK a/set 0 99", "XADD a/stream * a 1", "HSET a/hash a 1");
        _ = await CallAsync(client, "SET a/brief 1 PX 10", "DEL a/7");
        await cluster.CheckCountAsync("a/");

        await Task.WhenAll(cluster.Nodes().Select(static node => node.StopAsync()));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster[node].StartAsync()));
        await Claim.WithinAsync(3, cluster.HasLeaders, "leaders");
        await cluster.CheckCountAsync("a/");

        _ = await cluster[0].Changes.AddShardAsync(new ShardId(3), address: null);
        await Claim.WithinAsync(20, () => cluster[0].Gateway.Status.Shards is [_, _, { Ranges.Count: > 0 }] shards
            && shards.All(static shard => shard.Moves is null or []), "the move");
        await Claim.PassAsync(5);
        await cluster.CheckCountAsync("a/");
    }

    [SimulatedFact(Seeds = "1..6"), Slow, Trait("Hazard", "101")]
    public async Task Of_a_quota_and_a_switch_to_async_at_once_one_is_refused_and_no_shard_has_both()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        await Claim.WithinAsync(1, () => cluster[0].Access.State.IsKnown, "the node knows the quotas so far");
        var answers = await Task.WhenAll(
            cluster[0].Changes.SetQuotaAsync("a/", new Quota("a/", 1000, Evicts: false), ChangeTimeout), SwitchAsync());
        Assert.Contains(answers, static answer => answer.Code == ChangeCode.Refused);
        await Claim.PassAsync(1.5);
        Assert.DoesNotContain(
            cluster.Nodes().SelectMany(static node => node.Replicas),
            static replica => replica.Ownership is { Mode: ShardMode.Async, Quotas.All.Count: > 0 });

        await cluster[1].SwitchAsync(ShardMode.Raft, seconds: 3);
        await cluster.SetQuotaAsync("a/", 1000);
        Assert.Contains("there are quotas", (await SwitchAsync()).Detail, StringComparison.Ordinal);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Changes.SetQuotaAsync("a/", null, ChangeTimeout)).Code);
        await Claim.PassAsync(0.5);
        Assert.Equal(ChangeCode.Done, (await SwitchAsync()).Code);

        async Task<ChangeAnswer> SwitchAsync()
        {
            await Claim.PassAsync(0.02 * cluster.World.Random.NextDouble());
            return await cluster[1].Changes.SetModeAsync(ShardMode.Async, null, force: false, ChangeTimeout);
        }
    }
}
