using Flotilla.Backup.Transport;
using Flotilla.Contracts;
using Flotilla.Wire.Rpc;

namespace Flotilla.Cli.Compatibility;

/// <summary>Explains a failed gRPC call to the user, and chooses the exit code.</summary>
internal static class KvClientFailure
{
    /// <summary>Prints the reason to standard error. Returns the exit code.</summary>
    /// <param name="err">Standard error.</param>
    /// <param name="e">The failure.</param>
    /// <param name="server">The address of the node that was asked.</param>
    /// <param name="command">The command.</param>
    /// <param name="key">The key of get and set.</param>
    public static int Explain(TextWriter err, RpcException e, HostPort server, string command, string key)
    {
        var message = e.Status.Message is { Length: > 0 } statusMessage ? statusMessage : e.Message;
        switch (e.Failure)
        {
            case RpcFailure.Refused:
                err.WriteLine(
                    $"kvclient: nobody listens at {server}. Nothing was done. "
                        + $"Start the first node with `./kvserver --address {server} --id node1 --bs true`, "
                        + "or name another one with --server HOST:RPC.");
                return ExitCode.Unavailable;
            case RpcFailure.Unreachable when RefusedException.TlsErrorOf(e) is { } rejection:
                err.WriteLine($"kvclient: failed: {rejection.Message} ({rejection.Code})");
                return ExitCode.Failed;
            case RpcFailure.Unreachable:
                err.WriteLine($"kvclient: {message}. Nothing was done. Check --server HOST:RPC.");
                return ExitCode.Unavailable;
            case RpcFailure.Closed when e.IsWrongPort:
                err.WriteLine(
                    $"kvclient: {server} serves HTTP/1.1, not gRPC. Nothing was done. Give the node's RPC address with --server HOST:RPC.");
                return ExitCode.Failed;

            // Whatever the kind of failure, a change that may have been applied has an unknown outcome.
            case var _ when e.MayBeDone && string.Equals(command, "set", StringComparison.Ordinal):
                err.WriteLine(
                    $"kvclient: outcome unknown: {message.TrimEnd('.')} ({server}). "
                    + "The value may or may not have been stored: read before you write again.");
                return ExitCode.Unknown;
            case var _ when e.MayBeDone && command is "addnode" && e.Status.FlotillaCode is not "under_way":
                err.WriteLine(
                    $"kvclient: outcome unknown: {message.TrimEnd('.')} ({server}). Run the same command again to see its state.");
                return ExitCode.Unknown;
            case RpcFailure.Protocol:
                err.WriteLine($"kvclient: {message}");
                return ExitCode.Failed;
            case RpcFailure.Status:
                return ExplainStatus(err, e.Status, message, string.Equals(command, "get", StringComparison.Ordinal), key);
            case RpcFailure.Closed or RpcFailure.TimedOut or RpcFailure.Cancelled:
            default:
                err.WriteLine($"kvclient: unavailable: {message} ({server}). Try again.");
                return ExitCode.Unavailable;
        }
    }

    private static int ExplainStatus(TextWriter err, RpcStatus status, string message, bool isGet, string key)
    {
        var code = status.FlotillaCode;
        switch (code)
        {
            case "not_found":
                err.WriteLine($"kvclient: not found: {(isGet ? $"{key}: " : "")}{message}");
                return ExitCode.NotFound;
            case "version_mismatch":
                err.WriteLine($"kvclient: {message}");
                return ExitCode.VersionMismatch;
            case "under_way" or "not_joined" or "no_quorum" or "overloaded" or "slot_moving" or "replica_unavailable" or "change_under_way":
                err.WriteLine($"kvclient: unavailable: {message} ({code})");
                return ExitCode.Unavailable;
            case "indeterminate":
            case null when status.Code is RpcCode.DeadlineExceeded or RpcCode.Internal or RpcCode.Unknown or RpcCode.Cancelled
                or RpcCode.Unavailable or RpcCode.ResourceExhausted:
                err.WriteLine($"kvclient: unavailable: {message}");
                return ExitCode.Unavailable;
            default:
                err.WriteLine($"kvclient: failed: {message}{(code is null ? "" : $" ({code})")}");
                return ExitCode.Failed;
        }
    }
}
