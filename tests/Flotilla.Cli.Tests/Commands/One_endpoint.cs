using System.Collections.Concurrent;
using System.Net;
using Flotilla.Backup.Creating;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Tests.Backups;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Commands of a user who reaches only one node, through a port forward, a tunnel or a proxy.</summary>
public sealed class One_endpoint
{
    [Fact]
    public async Task Forwards_where_the_leader_that_it_names_leads_nowhere()
    {
        Needs.Linux();
        using var nowhere = new SilentAddress(IPAddress.Loopback, 0);
        await using var server = await NodeProxy.StartAsync();
        server.Script = seen => seen.Target.Contains("forward=true", StringComparison.Ordinal)
            ? null
            : new Twist.Refuse(409, "not_leader", new HostPort("127.0.0.1", nowhere.Port).ToString());
        var clock = server.Clock;
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = clock });
        var first = client.PutAsync("k"u8.ToArray(), "v"u8.ToArray(), cancel: TestContext.Current.CancellationToken);
        await server.UntilAsync(() => !server.Requests.IsEmpty, "the node has named the leader");
        await clock.PassAsync(TimeSpan.FromSeconds(1));
        Assert.Equal(CallOutcome.Ok, (await first).Outcome);
        var second = await client.PutAsync("k"u8.ToArray(), "v"u8.ToArray(), cancel: TestContext.Current.CancellationToken);
        Assert.Equal(CallOutcome.Ok, second.Outcome);

        // The first put tried to reach the leader before it asked this node again. The second put skipped that.
        Assert.Equal(5, server.Requests.Count);
    }

    [Fact]
    public async Task Fetches_a_shard_for_a_backup_where_its_node_leads_nowhere()
    {
        Needs.Linux();
        using var nowhere = new SilentAddress(IPAddress.Loopback, 0);
        await using var server = await ScriptedServer.StartAsync();
        server.Backup = static shard => Samples.Sent(shard, Samples.ImageOf(1000, Samples.Put("a", "1")));
        var clock = new ManualClock();
        using var source = new ShardSource(new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = clock });
        using var file = await Samples.BeginAsync(new PipeUpload(Stream.Null));
        var fetching = source.TryFetchAsync(
            "n2", new HostPort("127.0.0.1", nowhere.Port), new(Samples.ClusterId, 1), "none", file, TestContext.Current.CancellationToken);
        await clock.PassAsync(TimeSpan.FromSeconds(1));
        Assert.Equal((null, 1), (await fetching, source.Records));
        Assert.Equal("/backup?shard=1&view=none&node=n2", Assert.Single(server.Requests).Target);
    }

    [Fact]
    public async Task Stores_nothing_in_another_cluster_that_has_the_addresses_of_the_nodes_behind_a_tunnel()
    {
        await using var server = await NodeProxy.StartAsync();
        await using var stranger = await NodeProxy.StartAsync(shards: 2);
        server.Script = seen => seen.Target.Contains("forward=true", StringComparison.Ordinal)
            ? null
            : new Twist.Refuse(409, "not_leader", stranger.Address.ToString());
        var clock = server.Clock;
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [server.Address], TimeProvider = clock });
        var put = await client.PutAsync("k"u8.ToArray(), "v"u8.ToArray(), cancel: TestContext.Current.CancellationToken);
        Assert.Equal(CallOutcome.Ok, put.Outcome);
        Assert.Equal(["k"], server.Applied);
        Assert.Empty(stranger.Applied);
    }

    [Fact]
    public async Task Is_found_behind_ports_of_other_protocols()
    {
        using var redis = ForeignServer.Redis();
        await using var cluster = await RealCluster.StartAsync(nodes: 1, shards: 1);
        using var client = new FlotillaClient(
            cluster.Options with { Endpoints = [redis.Address, cluster.Nodes[0].Rpc, cluster.Nodes[0].Http], ExactlyOnce = false });
        var put = await client.PutAsync("k"u8.ToArray(), "v"u8.ToArray(), cancel: TestContext.Current.CancellationToken);
        Assert.Equal(CallOutcome.Ok, put.Outcome);
    }

    [Theory, Slow]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Serves_every_command(bool isTls)
    {
        using var certificates = isTls ? new TestCertificates() : null;
        _ = certificates?.Client();
        await using var cluster = await ProxiedCluster.StartAsync(nodes: 3, shards: 3, tls: certificates?.NodeCredentials());
        Array.Fill(cluster.Nodes.Addresses, Loopback.Closed);
        var folder = Terminal.TempDir();
        var env = cluster[0].Env;
        var unsigned = new ConcurrentQueue<string>();
        if (certificates is not null)
        {
            env["FLOTILLA_ENDPOINT"] = $"https://{cluster[0].Address}";
            env["FLOTILLA_CERT"] = certificates.User("ann");
            env["FLOTILLA_CA"] = certificates.AuthorityFile;
            env["FLOTILLA_TOKEN_FILE"] = Path.Combine(folder, "ann.token");
            await File.WriteAllTextAsync(env["FLOTILLA_TOKEN_FILE"], "ann.secret", TestContext.Current.CancellationToken);
            cluster[0].Answered = seen =>
            {
                if (seen.Path != "/livez" && seen.Headers.Authorization != "Bearer ann.secret")
                {
                    unsigned.Enqueue(seen.Target);
                }
            };
        }

        var backup = Path.Combine(folder, "one.flotilla");
        var records = string.Concat(Enumerable.Range(0, 300).Select(static i => $"key{i}\tvalue{i}\n"));

        await RunsAsync("load - --give-up-after 20s", "loaded 300 records", records);
        await RunsAsync("get key7", "value7");
        await RunsAsync("incr visits", "1");
        await RunsAsync("scan --prefix key29 --keys", "key299");
        await RunsAsync("batch -", "ok", """{"op":"get","key":"key1"}""");
        await RunsAsync("mode", "shard 3: raft");
        await RunsAsync("upgrade", "n3");
        await RunsAsync("ring", "#shard");
        await RunsAsync("snapshot 1", "snapshot");
        await RunsAsync("transfer-leader 1 n2", "leads shard 1");
        await RunsAsync("monitor --count 1", "\tn3\t");
        await RunsAsync($"backup {backup}", "301 records of 3 shards");
        await RunsAsync($"restore {backup} --force", "301 records");
        Assert.DoesNotMatch(@"no answer|:\?", await RunsAsync("status", "n3"));
        env.With(new WorkClock());
        await RunsAsync("bench --duration 100ms --warm-up 0s --clients 4 --keys 100", "put");
        Assert.Empty(unsigned);
        Directory.Delete(folder, recursive: true);

        async Task<string> RunsAsync(string line, string says, string? input = null)
        {
            var result = await Terminal.RunAsync(Terminal.Words(line), env, input);
            Assert.True(result.Exit == 0, $"{line}: exit code {result.Exit}, {result.Err}");
            Assert.Contains(says, result.Out + result.Err, StringComparison.Ordinal);
            return result.Out;
        }
    }
}
