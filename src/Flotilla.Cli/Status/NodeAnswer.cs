using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Status;

/// <summary>What one node reports about its replicas, or why it does not.</summary>
/// <param name="Node">The node, as the cluster knows it.</param>
/// <param name="Raft">The report of the node; null without an answer.</param>
/// <param name="Refusal">Why a connection to its address can't be used, such as an expired certificate; else null.</param>
internal sealed record NodeAnswer(NodeDocument Node, RaftStatusDocument? Raft, string? Refusal)
{
    private static readonly TimeSpan MinTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan DirectQueryDelay = TimeSpan.FromMilliseconds(300);

    /// <summary>Whether the node has answered, or at least shown a certificate.</summary>
    public bool Runs => Raft is not null || IsRefused;

    /// <summary>Whether the node's certificate is refused. That explains why other nodes do not hear it.</summary>
    public bool IsRefused { get; init; }

    /// <summary>Why the report is missing; null if it is not, or if the cluster knows that the node is down.</summary>
    public StatusProblem? Problem => this switch
    {
        { Raft: not null } => null,
        { Refusal: { } reason, IsRefused: true } => new(
            StatusProblem.Bad,
            $"Node {Node.Id} runs, but {Printable.Field(reason).TrimEnd('.')}. Give it a new certificate (docs/operate/on-call.md).")
        { Kind = StatusKinds.Certificate, Node = Node.Id },
        { Refusal: { } reason } => new(StatusProblem.Warning, $"Node {Node.Id} can't be queried: {Printable.Field(reason)}")
        { Kind = StatusKinds.NoReport, Node = Node.Id },
        { Node.Alive: true } => new(
            StatusProblem.Warning,
            $"Node {Node.Id} is alive according to the cluster, but has not answered this command in time. It may be overloaded, or "
                + "have just stopped. Allow more time with --timeout.")
        { Kind = StatusKinds.NoReport, Node = Node.Id },
        _ => null,
    };

    /// <summary>
    /// Queries a node through the client's endpoint, and also directly if that brings no quick response. Waits at least one second, even if
    /// less is allowed.
    /// </summary>
    public static async Task<NodeAnswer> QueryAsync(
        FlotillaClient client, string clusterId, NodeDocument node, TimeSpan allowed, CancellationToken cancel)
    {
        var time = client.Options.TimeProvider;
        var timeout = allowed > MinTimeout ? allowed : MinTimeout;
        using var timeLimit = new TimeLimit(timeout, time, cancel);
        var viaEndpoint = AnswerAsync(node, () => client.RaftStatusOfAsync(node.Id, timeLimit.Token), isDirect: false);
        List<Task<NodeAnswer>> queries = [viaEndpoint];

        // Give the endpoint a head start. If that wait times out, it does not throw.
        await ((Task)viaEndpoint).WaitAsync(DirectQueryDelay, time, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var hasEndpointAnswered = viaEndpoint.IsCompleted && await viaEndpoint is { Raft: not null };
        if (!hasEndpointAnswered && HostPort.TryParse(node.Http, out var address, out _))
        {
            // A node that the cluster does not hear from may have been bootstrapped into another cluster, with the same name and address.
            // So check its cluster ID. Null skips that check.
            var expectedClusterId = node.Alive ? null : clusterId;
            queries.Add(AnswerAsync(
                node, () => QueryDirectlyAsync(address, expectedClusterId, client.Options, timeout, timeLimit.Token), isDirect: true));
        }

        // The first report wins. Without any report, a refusal at least explains why there is none.
        var best = new NodeAnswer(node, Raft: null, Refusal: null);
        await foreach (var completed in Task.WhenEach(queries))
        {
            var answer = await completed;
            if (answer.Raft is not null)
            {
                best = answer;
                break;
            }

            if (answer.Refusal is not null)
            {
                best = answer;
                timeLimit.Restart(MinTimeout); // The node refused and is not just slow, so don't wait long for the endpoint.
            }
        }

        await timeLimit.CancelAsync();
        cancel.ThrowIfCancellationRequested();
        return best;
    }

    private static async ValueTask<DocumentResult<RaftStatusDocument>> QueryDirectlyAsync(
        HostPort address, string? expectedClusterId, FlotillaClientOptions options, TimeSpan timeout, CancellationToken cancel)
    {
        using var client = new FlotillaClient(options with
        {
            Endpoints = [address],
            Timeout = timeout,
            ConnectTimeout = timeout,
            ReadAttemptTimeout = timeout,
        });
        var replicas = await client.RaftStatusAsync(cancel);
        if (expectedClusterId is null || replicas.Document is null)
        {
            return replicas;
        }

        var actualClusterId = (await client.StatusAsync(cancel)).Document?.ClusterId;
        if (actualClusterId is not null && actualClusterId != expectedClusterId)
        {
            var error = new CallError("other_cluster", $"the process at {address} does not belong to this cluster", 0);
            return new DocumentResult<RaftStatusDocument>(CallOutcome.Failed, null, error);
        }

        return replicas;
    }

    private static async Task<NodeAnswer> AnswerAsync(
        NodeDocument node, Func<ValueTask<DocumentResult<RaftStatusDocument>>> send, bool isDirect)
    {
        try
        {
            var (outcome, document, error) = await send();

            // Status 0 means that no HTTP response arrived. Only in a direct query does that say something about this node.
            var refusal = isDirect && outcome == CallOutcome.Failed && error is { Status: 0 } ? error.Message : null;

            // Check the name in the response, because another node may be listening at the address.
            var isThisNodesReport = document is { Shards: not null } && document.Node == node.Id;
            return new(node, isThisNodesReport ? document : null, refusal)
            {
                IsRefused = refusal is not null && error is { IsCertificateRefused: true },
            };
        }
        catch (OperationCanceledException)
        {
            return new(node, Raft: null, Refusal: null);
        }
    }
}
