using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Wire.Rpc;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Opens the RPC port of a node, and explains to the operator why that fails.</summary>
internal static class Ports
{
    /// <summary>Opens the RPC listener.</summary>
    /// <exception cref="NodeFailedException">The address can't be used; the message says why and what to do.</exception>
    public static async Task<RpcListener> ListenAsync(
        NodeOptions options, RpcServices services, EventLoops loops, ILoggerFactory loggers, CountUnsent? countUnsent,
        CancellationToken cancellation)
    {
        try
        {
            return await RpcListener.StartAsync(
                options.Rpc, services, loggers, options.Credentials, loops: loops, countUnsent: countUnsent, cancellation: cancellation);
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            var initialClusterHint = options.InitialCluster.Count > 1 ? " (and in --initial-cluster of a new cluster)" : "";
            var why = ListenFailures.Describe(options.Rpc, options.RpcFlag + initialClusterHint, e);
            throw new NodeFailedException($"RPC can't listen on {options.Rpc}: {why}", e);
        }
    }

    /// <summary>Opens the RPC port for a moment, to check it.</summary>
    /// <exception cref="NodeFailedException">The port can't be used; the message says why and what to do.</exception>
    public static async Task TryAsync(NodeOptions options, EventLoops loops, ILoggerFactory loggers, CancellationToken cancellation)
    {
        await using var rpc = await ListenAsync(options, new RpcServices(loggers), loops, loggers, countUnsent: null, cancellation);
    }
}
