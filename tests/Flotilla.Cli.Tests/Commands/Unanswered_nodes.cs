using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Testing;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Why <c>status</c> and <c>doctor</c> lack the report of a node.</summary>
public sealed class Unanswered_nodes : IDisposable
{
    private readonly TcpListener _node = new(IPAddress.Loopback, 0);
    private readonly TestCertificates _ours = new();

    public Unanswered_nodes() => _node.Start();

    public void Dispose()
    {
        _node.Dispose();
        _ours.Dispose();
    }

    [Fact]
    public async Task A_node_that_the_cluster_hears_and_that_stays_silent_may_be_overloaded()
    {
        var answer = await RequestAsync(isHeard: true, TimeSpan.Zero);
        Assert.Contains("It may be overloaded", answer.Problem!.Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_node_whose_certificate_is_refused_is_neither_down_nor_overloaded()
    {
        using var theirs = new TestCertificates();
        var folder = theirs.Node("node:n2", "127.0.0.1");
        using var certificate = X509Certificate2.CreateFromPemFile(Path.Join(folder, "node.crt"), Path.Join(folder, "node.key"));
        var requested = RequestAsync(isHeard: false, TimeSpan.FromMinutes(1));
        using var connection = await _node.AcceptTcpClientAsync(TestContext.Current.CancellationToken);
        await using var tls = new SslStream(connection.GetStream());
        await tls.AuthenticateAsServerAsync(certificate).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

        var answer = await requested;
        Assert.True(answer.Runs, answer.Refusal);
        Assert.Equal(StatusProblem.Bad, answer.Problem!.Level);
        Assert.Contains("Give it a new certificate", answer.Problem.Text, StringComparison.Ordinal);
    }

    [Theory, Slow, InlineData(true), InlineData(false)]
    public async Task A_process_with_the_name_and_address_of_a_silent_node_counts_only_if_it_is_of_this_cluster(bool isOfThisCluster)
    {
        await using var running = await RealCluster.StartAsync(nodes: 1, shards: 1);
        var clusterId = isOfThisCluster ? $"{running.Nodes[0].Gateway.Status.ClusterId:x16}" : "00000000000000c1";
        Assert.True(HostPort.TryParse($"{Loopback.Closed}", out var endpoint, out _));
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [endpoint] });
        var node = new NodeDocument("n1", $"{running.Nodes[0].Http}", Rpc: null, Resp: null, Alive: false);
        var answer = await NodeAnswer.QueryAsync(client, clusterId, node, TimeSpan.FromMinutes(1), TestContext.Current.CancellationToken);
        Assert.Equal(isOfThisCluster, answer.Runs);
        Assert.Equal(isOfThisCluster, answer.Problem is null);
    }

    private async Task<NodeAnswer> RequestAsync(bool isHeard, TimeSpan allowed)
    {
        Assert.True(HostPort.TryParse($"{Loopback.Closed}", out var endpoint, out _));
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [endpoint], Credentials = _ours.Client() });
        var node = new NodeDocument("n2", $"{_node.LocalEndpoint}", Rpc: null, Resp: null, isHeard);
        return await NodeAnswer.QueryAsync(client, "00000000000000c1", node, allowed, TestContext.Current.CancellationToken);
    }
}
