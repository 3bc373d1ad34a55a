using System.Net.Http;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Server.Status;

namespace Flotilla.Server.Http;

/// <summary>
/// Forwards a request about a single node (<c>?node=n2</c>) to that node, and returns its answer as it arrives. This is for
/// clients that reach only one node, through a port forward or a tunnel.
/// </summary>
/// <param name="gateway">The cluster as this process knows it.</param>
/// <param name="credentials">The process's certificate and trusted CAs; null for no TLS.</param>
internal sealed class NodeRelay(IGateway gateway, Credentials? credentials)
{
    private const int ChunkBytes = 64 << 10;

    /// <summary>How long the node may send nothing, also in the middle of its answer.</summary>
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(10);

    private readonly HttpClient _nodes = Machine.Current.HttpClient(TimeSpan.FromSeconds(1), credentials);

    /// <summary>
    /// Forwards the request if the query names another node, and refuses one from another cluster. False if this process must answer.
    /// </summary>
    /// <param name="exchange">The request.</param>
    /// <param name="node">The node's name from the query.</param>
    /// <param name="target">The path and query to request from the node.</param>
    /// <param name="answered">Completes when the answer has been sent.</param>
    /// <param name="content">The body of a POST; null for a GET.</param>
    public bool TryRelay(HttpExchange exchange, ReadOnlySpan<char> node, string target, out Task answered, byte[]? content = null)
    {
        answered = Task.CompletedTask;
        if (exchange.Headers[ClusterHeader.Name] is [{ } requesterCluster])
        {
            var ownCluster = ClusterHeader.ValueFor(gateway.Status);
            if (requesterCluster != ownCluster)
            {
                answered = exchange.Fail(Problems.OtherCluster, $"The process at this address belongs to another cluster, {ownCluster}.");
                return true;
            }
        }

        if (node.IsEmpty)
        {
            return false;
        }

        var name = Uri.UnescapeDataString(node);
        var status = gateway.Status;
        if (name == status.Node.ToString() && !status.IsRouter)
        {
            return false;
        }

        var known = status.Nodes.FirstOrDefault(candidate => candidate.Node.ToString() == name);
        if (known is null)
        {
            answered = exchange.Fail(Problems.BadRequest, $"There is no node {name} in this cluster: /status lists them.");
        }
        else if (known.Http is null)
        {
            answered = exchange.Fail(Problems.ReplicaUnavailable, $"The HTTP address of node {name} is not known here.");
        }
        else
        {
            answered = RelayAsync(exchange, name, new Uri($"http://{known.Http}{target}"), content);
        }

        return true;
    }

    private static async Task<int> ReadAsync(Stream body, byte[] chunk, CancellationToken gone)
    {
        using var timeout = new TimeLimit(WaitTimeout, Machine.Current, gone);
        return await body.ReadAsync(chunk, timeout.Token);
    }

    private async Task RelayAsync(HttpExchange exchange, string node, Uri target, byte[]? content)
    {
        using var request = new HttpRequestMessage(content is null ? HttpMethod.Get : HttpMethod.Post, target);
        request.Headers.Add(ClusterHeader.Name, ClusterHeader.ValueFor(gateway.Status));
        request.Content = content is null ? null : new ByteArrayContent(content);
        using var timeout = new TimeLimit(WaitTimeout, Machine.Current, exchange.Gone);
        try
        {
            using var answer = await _nodes.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, timeout.Token);
            timeout.Restart(Timeout.InfiniteTimeSpan); // The headers have arrived. Each read of the body has its own timeout.
            if (answer.Headers.RetryAfter is { } retryAfter)
            {
                exchange.ResponseHeaders.RetryAfter = retryAfter.ToString();
            }

            var type = answer.Content.Headers.ContentType?.ToString() ?? "application/octet-stream";
            var output = await exchange.Begin((int)answer.StatusCode, type);
            if (exchange.Verb != Verbs.Head)
            {
                await using var body = await answer.Content.ReadAsStreamAsync(exchange.Gone);
                var chunk = new byte[ChunkBytes];
                while (await ReadAsync(body, chunk, exchange.Gone) is > 0 and var count)
                {
                    // Check the client's permissions here, because the other node sees only this process as its caller.
                    if (exchange.HasLostPermissions() || (await output.WriteAsync(chunk.AsMemory(0, count), exchange.Gone)).IsCompleted)
                    {
                        exchange.Abort();
                        return;
                    }
                }
            }
        }
        catch (HttpRequestException e) when (exchange.Status == 0)
        {
            // A status of 0 means that no response has begun, so the client can still get an error.
            await exchange.Fail(Problems.ReplicaUnavailable, $"Node {node} can't be reached from here: {e.Message}.");
        }
        catch (OperationCanceledException) when (exchange.Status == 0 && !exchange.Gone.IsCancellationRequested)
        {
            await exchange.Fail(Problems.ReplicaUnavailable, $"Node {node} did not answer within {WaitTimeout.TotalSeconds} s.");
        }
        catch (Exception e) when (e is HttpRequestException or IOException or OperationCanceledException)
        {
            // The answer is incomplete, or the client is gone.
            exchange.Abort();
        }
    }
}
