using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Contracts.Security;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Fleets;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Node.Tests;

/// <summary>The certificate of a removed node is refused until the node is admitted again (docs/operate/security.md).</summary>
public sealed class RemovedNodeAccessTests : IDisposable
{
    private static readonly AuthOptions Checked = new(AuthMode.On, null);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private static readonly DateTimeOffset LongAgo = DateTimeOffset.UnixEpoch;

    private readonly TestCertificates _certificates = new();
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-removed-");

    private static CancellationToken Stop => TestContext.Current.CancellationToken;

    public void Dispose()
    {
        _certificates.Dispose();
        _folder.Delete(recursive: true);
    }

    [SimulatedFact(Seeds = "1,2")]
    public async Task Every_node_refuses_the_certificates_from_before_a_removal_until_the_node_is_added_again()
    {
        var cluster = await StartAsync();
        var removed = cluster[2];
        await cluster[0].RemoveAsync(removed).IsDoneAsync();
        await Claim.WithinAsync(1, () => cluster.Nodes().All(node => Refuses(node, removed, LongAgo)), "all refuse it");
        Assert.False(Refuses(cluster[0], removed, Machine.Current.GetUtcNow().AddSeconds(1)));
        Assert.False(Refuses(cluster[0], cluster[1], LongAgo));

        await cluster[1].AddAsync(removed).IsDoneAsync();
        await Claim.WithinAsync(
            1, () => cluster.Nodes().All(static node => AccessRules.Of(node.Access.State).RemovedAt("n3") is null), "the removal ends");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_removal_for_which_nobody_waits_ends_the_access_only_when_the_node_has_left()
    {
        var cluster = await FleetSteps.StartAsync("aaa", shards: 1, change: static options => options with { Auth = Checked });
        var spare = await cluster.JoinInAsync('a');
        await cluster[0].AddAsync(spare).IsDoneAsync();
        await spare.KillAsync(); // The removal waits for this successor.
        await cluster[0].DrainAsync(cluster[2], seconds: 1).EndsAsync(ChangeCode.UnderWay);
        await Claim.ThroughoutAsync(2, () => !Refuses(cluster[0], cluster[2], LongAgo), "a member keeps its access");
        await spare.StartAsync();
        await Claim.WithinAsync(15, () => Refuses(cluster[0], cluster[2], LongAgo), "it has left, and is refused");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nothing_is_refused_while_a_node_of_an_earlier_release_may_have_to_end_the_removal()
    {
        var cluster = await StartAsync(FormatLevel.RemovalEndsAccess - 1);
        await cluster[0].RemoveAsync(cluster[2]).IsDoneAsync();
        await Claim.ThroughoutAsync(1, () => !Refuses(cluster[0], cluster[2], LongAgo), "it is accepted");
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_join_token_admits_a_removed_node_again_unless_its_certificate_is_revoked(bool isRevoked)
    {
        await using var node = await RealNode.StartAsync(
            _folder, options => options with { Credentials = _certificates.NodeCredentials(), Auth = Checked });
        var removed = _certificates.NodeCredentials("node:n2");
        var users = new UserChanges(node.Access);
        var tokenFile = Path.Combine(_folder.FullName, "token");
        await File.WriteAllTextAsync(tokenFile, (await users.AddTokenAsync("admin", life: null, Timeout)).Token, Stop);
        await users.NoteRemovalAsync("n2", Timeout).IsDoneAsync();
        await users.RevokeCertificatesAsync(isRevoked ? [new Identity(IdentityKind.Node, "n2")] : [], Timeout).IsDoneAsync();
        var why = isRevoked ? "are revoked" : "node n2 was removed from the cluster: to use it again, run flotilla add-node n2";
        Assert.Contains(why, await RefusalOfGetAsync(node.Rpc, removed), StringComparison.Ordinal);
        Assert.Contains(why, (await JoinAsync(node.Rpc, removed, tokenFile: null)).Reason, StringComparison.Ordinal);

        Assert.Equal(isRevoked, (await JoinAsync(node.Rpc, removed, tokenFile)).IsRefused);
        Assert.Equal(isRevoked, await RefusalOfGetAsync(node.Rpc, removed) is not null);
    }

    private static Task<SimulatedCluster> StartAsync(int level = FormatLevel.Newest) =>
        SimulatedCluster.StartAsync(3, change: options => options with { Auth = Checked, Level = level });

    private static bool Refuses(WholeNode node, WholeNode other, DateTimeOffset issuedAt) =>
        Revocations.By(node.Access)(new Identity(IdentityKind.Node, other.Options.NodeId.Value), issuedAt) is not null;

    private static async Task<string?> RefusalOfGetAsync(HostPort rpc, Credentials credentials)
    {
        using var channel = new RpcChannel(rpc, new RpcChannelOptions { Credentials = credentials });
        try
        {
            var request = new GetRequest { Key = ByteString.CopyFromUtf8("k") };
            _ = await channel.UnaryAsync("/flotilla.v1.KV/Get", request, GetResponse.Parser, Timeout);
            return null;
        }
        catch (RpcException e)
        {
            return e.Status.Code == RpcCode.NotFound ? null : e.Status.Message;
        }
    }

    private static Task<JoinAttempt> JoinAsync(HostPort contact, Credentials credentials, string? tokenFile)
    {
        var options = new NodeOptions { NodeId = new NodeId("n2"), Http = default, Rpc = default, DataDir = "", InitialCluster = [] };
        var requester = JoinRequester.Of(options with { Join = contact, JoinTokenFile = tokenFile, Credentials = credentials })!;
        return requester.TryAsync(options.NodeId, new Incarnation(5), Stop);
    }
}
