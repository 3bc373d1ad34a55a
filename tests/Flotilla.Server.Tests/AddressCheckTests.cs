using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards;

namespace Flotilla.Server.Tests;

/// <summary>Warnings of addresses at which nobody else finds a node.</summary>
public sealed class AddressCheckTests
{
    private static readonly Dictionary<string, string> Names = new(StringComparer.Ordinal)
    {
        ["alpha"] = "127.0.1.1", // as Debian's installer writes it into /etc/hosts
        ["beta"] = "10.0.0.2",
        ["twin"] = "127.0.0.1",
        ["gamma"] = "10.0.0.3",
    };

    [Theory]
    [InlineData("alpha", "a=alpha:1,b=beta:1", "alpha:1, which is 127.0.1.1 here. Give this machine's address with --http HOST:PORT and")]
    [InlineData("alpha", "a=alpha:1,b=gamma:1", "HOST:PORT, or remove alpha from the line for 127.0.1.1 in /etc/hosts.")]
    [InlineData("alpha", "a=alpha:1,b=unknown:1", "Other machines can't reach alpha:1")]
    [InlineData("alpha", "a=alpha:1", "Other machines can't reach alpha:1")]
    [InlineData("127.0.0.1", "a=127.0.0.1:1,b=beta:1", "Other machines can't reach 127.0.0.1:1. Give this machine's address")]
    [InlineData("0.0.0.0", "a=127.0.0.1:1,b=beta:1", "Give this machine's address with --initial-cluster a=HOST:RPC.")]
    [InlineData("0.0.0.0", "a=0.0.0.0:1", "This node advertises the address 0.0.0.0:1")]
    [InlineData("0.0.0.0", "a=unknown:1,b=beta:1", "this machine can't resolve unknown")]
    public async Task A_node_that_others_miss_says_so_in_one_line(string host, string cluster, string warning)
    {
        var line = Assert.Single(await WarningsAsync(host, cluster));
        Assert.Contains(" warn 300", line, StringComparison.Ordinal);
        Assert.Contains(warning, line, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("127.0.0.1", "a=127.0.0.1:1")]
    [InlineData("127.0.0.1", "a=127.0.0.1:1,b=127.0.0.1:2")]
    [InlineData("alpha", "a=alpha:1,b=twin:1")]
    [InlineData("gamma", "a=gamma:1,b=beta:1")]
    [InlineData("0.0.0.0", "a=alpha:1,b=beta:1")]
    public async Task A_node_that_is_found_says_nothing(string host, string cluster) => Assert.Empty(await WarningsAsync(host, cluster));

    private static async Task<string[]> WarningsAsync(string host, string cluster)
    {
        using var output = new StringWriter { NewLine = "\n" };
        using var loggers = new TextLoggerFactory(output);
        var pairs = cluster.Split(',').Select(static one => one.Split('='));
        var members = pairs.Select(static one => new ClusterMember(new NodeId(one[0]), one[1])).ToList();
        var options = new NodeOptions
        {
            NodeId = new NodeId("a"),
            Http = new HostPort(host, 8001),
            Rpc = new HostPort(host, 1),
            DataDir = "unused",
            InitialCluster = members,
        };
        var advertised = AddressCheck.IsAny(host) ? HostPort.Parse(members[0].Rpc) : options.Rpc;
        var check = new AddressCheck(loggers.CreateLogger("Flotilla.Node"), static (name, _) => Names.TryGetValue(name, out var address)
            ? Task.FromResult<IPAddress[]>([IPAddress.Parse(address)])
            : throw new SocketException((int)SocketError.HostNotFound));
        await check.CheckAsync(options, advertised with { Port = 8001 }, advertised, TestContext.Current.CancellationToken);
        return output.ToString().Split('\n', StringSplitOptions.RemoveEmptyEntries);
    }
}
