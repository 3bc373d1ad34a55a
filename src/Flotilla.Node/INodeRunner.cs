namespace Flotilla.Node;

/// <summary>
/// Builds and runs a process from the flags that the command line has read. Each method runs until its token is cancelled, and returns
/// normally after a graceful shutdown: all acknowledged writes are durable, and the listeners are closed.
/// </summary>
public interface INodeRunner
{
    /// <summary>Runs a node until it is stopped.</summary>
    /// <param name="options">What to run.</param>
    /// <param name="log">The writer for log lines (usually standard error). One thread at a time uses it.</param>
    /// <param name="stop">Shuts the node down gracefully.</param>
    /// <exception cref="NodeFailedException">The node can't start or continue, for a reason that the operator can fix.</exception>
    Task RunNodeAsync(NodeOptions options, TextWriter log, CancellationToken stop);

    /// <summary>Runs a router until it is stopped.</summary>
    /// <param name="options">What to run.</param>
    /// <param name="log">The writer for log lines.</param>
    /// <param name="stop">Shuts the router down gracefully.</param>
    /// <exception cref="NodeFailedException">The router can't start or continue, for a reason that the operator can fix.</exception>
    Task RunRouterAsync(RouterOptions options, TextWriter log, CancellationToken stop);
}

/// <summary>
/// A node or router can't start or continue: a port in use, a data directory that is in use or another node's, a damaged log, a
/// failed disk. The message tells the operator what to do. The command prints it without a stack trace and exits with 1.
/// </summary>
public sealed class NodeFailedException(string message, Exception? cause = null) : Exception(message, cause);

/// <summary>
/// The node stops because it must restart immediately: either with an empty data directory, or to join another cluster in place of one in
/// which it had not taken part yet.
/// </summary>
public sealed class NodeRebuildsException(string message) : Exception(message);
