using System.Net;
using System.Net.Http.Json;
using System.Net.Sockets;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Raft;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging;

using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Operations.Joining;

/// <summary>The result of asking all nodes once.</summary>
/// <param name="Cluster">The first answer; null if no node gave one.</param>
/// <param name="Reason">Without an answer: what each node said.</param>
/// <param name="IsCertain">Without an answer: each node belongs to no cluster, or refused the connection. False if one may run
/// and did not answer in time.</param>
public sealed record JoinAttempt(JoinAnswer? Cluster, string Reason, bool IsCertain)
{
    /// <summary>Without an answer: a node says that it starts, so it will answer.</summary>
    public bool WillAnswer { get; init; }

    /// <summary>Without an answer: the node runs, but a token or a certificate is rejected.</summary>
    public bool IsRefused { get; init; }
}

/// <summary>
/// Asks other nodes for their cluster, on a new node: the node of <c>--join</c>, by its RPC address, or the nodes of
/// <c>--peer-shards</c>, by their HTTP addresses. A <see cref="JoinResponder"/> answers. Immutable.
/// </summary>
public sealed class JoinRequester
{
    private const string ReasonOfStartingNode = "it starts";
    private const int MinPauseMs = 100;
    private const int MaxPauseMs = 2000;
    private const int CertaintyTimeoutMs = 10_000;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    private readonly HostPort? _rpc;
    private readonly IReadOnlyList<HostPort> _http;
    private readonly Credentials? _credentials;
    private string? _tokenFile;

    private JoinRequester(HostPort? rpc, IReadOnlyList<HostPort> http, Credentials? credentials)
    {
        _credentials = credentials;
        _rpc = rpc;
        _http = http;
    }

    /// <summary>The addresses, as the operator gave them.</summary>
    public string Names => _rpc is { } rpc ? rpc.ToString() : string.Join(", ", _http);

    /// <summary>The flag that names the nodes.</summary>
    public string Flag => _rpc is null ? "--peer-shards" : "--join";

    /// <summary>Null if a node has nobody to ask. It then waits until it is added, or begins a cluster.</summary>
    public static JoinRequester? Of(NodeOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        if (options.Join is { } contact)
        {
            return new JoinRequester(contact, [], options.Credentials) { _tokenFile = options.JoinTokenFile };
        }

        return options.Single is { IsFirst: true, Peers: { Count: > 0 } peers }
            ? new JoinRequester(null, peers, options.Credentials)
            : null;
    }

    /// <summary>Asks for a cluster until a node answers. Logs why none did, once for each reason.</summary>
    /// <param name="self">This node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="complain">Also receives each reason.</param>
    /// <param name="log">The log.</param>
    /// <param name="cancellation">Stops asking.</param>
    public async Task<JoinAnswer> RequestAsync(
        NodeId self, Incarnation incarnation, Action<string> complain, ILogger log, CancellationToken cancellation)
    {
        ArgumentNullException.ThrowIfNull(complain);
        ArgumentNullException.ThrowIfNull(log);
        var pauseMs = MinPauseMs;
        string? loggedReason = null;
        while (true)
        {
            var attempt = await TryAsync(self, incarnation, cancellation);
            if (attempt.Cluster is { } cluster)
            {
                return cluster;
            }

            if (loggedReason != attempt.Reason)
            {
                loggedReason = attempt.Reason;
                complain(loggedReason);
                if (attempt.IsRefused)
                {
                    log.JoinRefused(self, Names, loggedReason.TrimEnd('.'));
                }
                else
                {
                    log.CannotJoin(self, Names, loggedReason, Flag);
                }
            }

            await Machine.Current.Delay(pauseMs, cancellation);
            pauseMs = Math.Min(pauseMs * 2, MaxPauseMs);
        }
    }

    /// <summary>
    /// Asks whether there is a cluster already, before this node begins one. Returns null once every node has said no or is not
    /// running. It waits for a node that starts, however long that takes. A silent one is asked again for ten seconds.
    /// </summary>
    /// <param name="self">This node.</param>
    /// <param name="incarnation">Its data directory.</param>
    /// <param name="cancellation">Stops asking.</param>
    public async Task<JoinAnswer?> RequestOnceAsync(NodeId self, Incarnation incarnation, CancellationToken cancellation)
    {
        var deadline = NodeClock.Now.PlusMs(CertaintyTimeoutMs);
        while (true)
        {
            var attempt = await TryAsync(self, incarnation, cancellation);
            if (attempt.WillAnswer)
            {
                deadline = NodeClock.Now.PlusMs(CertaintyTimeoutMs);
            }
            else if (attempt.Cluster is not null || attempt.IsCertain || NodeClock.Now >= deadline)
            {
                return attempt.Cluster;
            }

            await Machine.Current.Delay(MinPauseMs, cancellation);
        }
    }

    /// <summary>Asks one node after the other until one answers. Throws only if it is cancelled.</summary>
    /// <param name="self">This node.</param>
    /// <param name="incarnation">This node's data directory.</param>
    /// <param name="cancellation">Cancels the requests.</param>
    public async Task<JoinAttempt> TryAsync(NodeId self, Incarnation incarnation, CancellationToken cancellation)
    {
        if (_rpc is { } contact)
        {
            return await RequestRpcAsync(contact, self, incarnation, _credentials, cancellation, _tokenFile);
        }

        var reasons = new List<string>();
        var isCertain = true;
        var willAnswer = false;
        foreach (var peer in _http)
        {
            var (rpc, reason, isCertainOfPeer) = await FindRpcAddressAsync(peer, self, cancellation);
            var attempt = rpc is { } at
                ? await RequestRpcAsync(at, self, incarnation, _credentials, cancellation)
                : new JoinAttempt(null, reason, isCertainOfPeer);
            if (attempt.Cluster is not null)
            {
                return attempt;
            }

            reasons.Add($"{peer}: {attempt.Reason}");
            isCertain &= attempt.IsCertain;
            willAnswer |= reason == ReasonOfStartingNode;
        }

        return new JoinAttempt(null, string.Join("; ", reasons), isCertain) { WillAnswer = willAnswer };
    }

    /// <summary>Asks the node at an RPC address once. Throws only if it is cancelled.</summary>
    internal static async Task<JoinAttempt> RequestRpcAsync(
        HostPort contact, NodeId self, Incarnation incarnation, Credentials? credentials, CancellationToken cancellation,
        string? tokenFile = null)
    {
        try
        {
            var effectiveCredentials = tokenFile is null ? credentials : Credentials.WithToken(credentials, tokenFile);
            using var channel = new RpcChannel(contact, new RpcChannelOptions { Credentials = effectiveCredentials });
            var request = JoinCodec.ToProto(new JoinRequestMessage(PeerFrame.ProtocolVersion, self, incarnation));
            var answer = JoinCodec.FromProto(
                await channel.UnaryAsync(JoinCodec.Path, request, Proto.JoinReply.Parser, Timeout, cancellation));
            return Invitee.ClusterRefusal(answer) is { } refusal
                ? new JoinAttempt(null, refusal, IsCertain: false)
                : new JoinAttempt(answer, "", IsCertain: true);
        }
        catch (Exception e) when (e is RpcException or PeerFormatException or CredentialsException)
        {
            cancellation.ThrowIfCancellationRequested();

            // Only a node that is itself waiting for a cluster is certain to have none.
            var isAlsoJoining = e is RpcException { Status.FlotillaCode: "not_joined" };
            var reason = e switch
            {
                _ when isAlsoJoining => $"{contact} is also waiting to join: name a member, or bootstrap a cluster",
                RpcException { Status.Message: { Length: > 0 } message } => message,
                _ => e.Message,
            };
            var isDenied = FinalRefusals.IsDenial(status: 0, (e as RpcException)?.Status.FlotillaCode);
            return new JoinAttempt(null, reason, IsCertain: isAlsoJoining)
            {
                IsRefused = isDenied || FinalRefusals.HandshakeIn(e) is not null,
            };
        }
    }

    /// <summary>The RPC address of the node at an HTTP address, if that node belongs to a cluster.</summary>
    private async Task<(HostPort? Rpc, string Reason, bool IsCertain)> FindRpcAddressAsync(
        HostPort peer, NodeId self, CancellationToken cancellation)
    {
        using var http = Machine.Current.HttpClient(Timeout, _credentials);
        using var limit = new TimeLimit(Timeout, Machine.Current, cancellation);
        try
        {
            using var answer = await http.GetAsync($"http://{peer}/status", limit.Token);
            if (answer.StatusCode == HttpStatusCode.ServiceUnavailable)
            {
                // The problem has a Node only if the peer waits for a cluster, and so certainly has none. A peer that is still reading
                // its log may have a cluster, and is waited for, unless it is this node: its own address may be among the peers.
                var problem = await answer.Content.ReadFromJsonAsync(DocumentsJson.Default.Problem, cancellation);
                return problem switch
                {
                    { Node: not null } => (null, "it waits for a cluster itself", true),
                    { Code: "not_joined" } when problem.StartingNode != self.Value => (null, ReasonOfStartingNode, false),
                    _ => (null, "it does not serve yet", false),
                };
            }

            var status = await answer.EnsureSuccessStatusCode().Content
                .ReadFromJsonAsync(DocumentsJson.Default.StatusDocument, cancellation);
            var rpc = status?.Nodes.FirstOrDefault(node => string.Equals(node.Id, status.Node, StringComparison.Ordinal))?.Rpc;
            return HostPort.TryParse(rpc, out var address, out _)
                ? (address, "", true)
                : (null, "no node answers there, only a router perhaps: name a node of a shard", false);
        }
        catch (HttpRequestException e)
        {
            var isNobodyListening = e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionRefused };
            return (null, isNobodyListening ? "nobody listens there" : e.Message, isNobodyListening);
        }
        catch (Exception e) when (e is OperationCanceledException or JsonException or NotSupportedException
            && !cancellation.IsCancellationRequested)
        {
            return (null, e is OperationCanceledException ? "no answer in time" : "the server there is not a node", false);
        }
    }
}
