using Flotilla.Bench.Etcd;
using Flotilla.Wire.Rpc;

namespace Flotilla.Bench.Servers;

/// <summary>The other systems that Flotilla is compared with.</summary>
internal static class Peers
{
    public const string Redis = "redis";
    public const string Garnet = "garnet";
    public const string Etcd = "etcd";

    public static void CheckInstalled(string peer)
    {
        var program = peer == Etcd ? "etcd" : $"{peer}-server";
        var installer = peer == Garnet ? "dotnet tool install --global" : "apt-get install";
        var path = Environment.GetEnvironmentVariable("PATH") ?? "";
        if (!path.Split(':').Any(folder => File.Exists($"{folder}/{program}")))
        {
            throw new UsageException($"{program} is not in the PATH. Install it: {installer} {peer}-server");
        }
    }

    public static Cluster Create(string peer, Workspace workspace) => peer switch
    {
        Redis => new RedisCluster(workspace),
        Garnet => new GarnetServer(workspace),
        _ => new EtcdCluster(workspace),
    };
}

/// <summary>A master and two replicas, which sync each write.</summary>
internal sealed class RedisCluster(Workspace workspace) : Cluster(workspace)
{
    public override Task StartAsync()
    {
        AddServers(3);
        var master = Servers[0];
        foreach (var server in Servers)
        {
            string[] role = server == master ? [] : ["--replicaof", master.Resp.Host, $"{master.Resp.Port}"];
            server.Start(
            [
                "redis-server", "--bind", server.Resp.Host, "--port", $"{server.Resp.Port}", "--dir", server.Folder, "--save", "",
                "--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0", .. role,
            ]);
        }

        return UntilAsync("both replicas", () =>
        {
            using var connection = Connect(master);
            connection.Call("SET probe x");
            return Task.FromResult(connection.Call("WAIT 2 100") == ":2");
        });
    }
}

/// <summary>One server, because Garnet cannot wait for a replica.</summary>
internal sealed class GarnetServer(Workspace workspace) : Cluster(workspace)
{
    public override Task StartAsync()
    {
        AddServers(1);
        var server = Servers[0];

        // Each write blocks a thread, and the native device needs a newer glibc than Debian 12 has.
        server.Start(
            "garnet-server", "--bind", server.Resp.Host, "--port", $"{server.Resp.Port}", "--checkpointdir", server.Folder,
            "--memory", "1g", "--index", "64m", "--aof", "--aof-commit-freq", "0", "--aof-commit-wait",
            "--device-type", "RandomAccess", "--minthreads", "300");
        return UntilAsync("the server", () =>
        {
            using var connection = Connect(server);
            return Task.FromResult(connection.Call("PING") == "+PONG");
        });
    }
}

/// <summary>Three members, which serve clients at <see cref="Server.Rpc"/> and each other at <see cref="Server.Http"/>.</summary>
internal sealed class EtcdCluster(Workspace workspace) : Cluster(workspace)
{
    public override Task StartAsync()
    {
        AddServers(3);
        var members = string.Join(',', Servers.Select(static server => $"{server.Name}=http://{server.Http}"));
        foreach (var server in Servers)
        {
            server.Start(
                "etcd", "--name", server.Name, "--data-dir", server.Folder, "--log-level", "error", "--logger", "zap",
                "--listen-client-urls", $"http://{server.Rpc}", "--advertise-client-urls", $"http://{server.Rpc}",
                "--listen-peer-urls", $"http://{server.Http}", "--initial-advertise-peer-urls", $"http://{server.Http}",
                "--initial-cluster", members);
        }

        return LeaderAsync();
    }

    public override async Task<Server> LeaderAsync()
    {
        var leader = -1;
        await UntilAsync("a leader", async () =>
        {
            leader = Array.IndexOf(await Task.WhenAll(Servers.Select(LeadsAsync)), true);
            return leader >= 0;
        });
        return Servers[leader];
    }

    private static async Task<bool> LeadsAsync(Server server)
    {
        using var channel = new RpcChannel(server.Rpc);
        var status = await channel.UnaryAsync(
            "/etcdserverpb.Maintenance/Status", new StatusRequest(), StatusResponse.Parser, TimeSpan.FromSeconds(5));
        return status.Leader == status.Header.MemberId;
    }
}
