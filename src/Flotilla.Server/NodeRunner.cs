using System.Net.Sockets;
using System.Runtime.InteropServices;
using Flotilla.Machines.Real;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Microsoft.Extensions.Hosting.Systemd;

namespace Flotilla.Server;

/// <summary>Runs nodes and routers for the command line, until they are told to stop or can't continue.</summary>
public sealed class NodeRunner : INodeRunner
{
    // SIGXFSZ on x64 and arm64.
    private const int FileTooLargeSignal = 25;

    /// <inheritdoc/>
    public async Task RunNodeAsync(NodeOptions options, TextWriter log, CancellationToken stop)
    {
        using var loggers = new TextLoggerFactory(log);
        using var lostWork = new LostWork(loggers.CreateLogger("Flotilla.Node"));
        HeapLimit.Apply(options.Memory, loggers.CreateLogger("Flotilla.Node"));

        // By default, Linux kills a process that exceeds its file size limit (ulimit -f). If the signal is ignored, the write fails
        // instead, and the node can say why.
        using var fileTooLarge = OperatingSystem.IsLinux()
            ? PosixSignalRegistration.Create((PosixSignal)FileTooLargeSignal, static context => context.Cancel = true)
            : null;

        // Notify systemd early: a node may wait for hours to be added, and whoever started it must be able to continue and add it.
        options = options with { OnWaitingToJoin = TellSystemd };
        while (await RunOnceAsync(options, loggers, stop) == RunEnd.MustRestart)
        {
            // The node restarts with an empty data directory. The operator had accepted a rollback only for the old directory.
            options = options with { AcceptRollback = false };
        }
    }

    /// <inheritdoc/>
    public async Task RunRouterAsync(RouterOptions options, TextWriter log, CancellationToken stop)
    {
        using var loggers = new TextLoggerFactory(log);
        using var lostWork = new LostWork(loggers.CreateLogger("Flotilla.Router"));
        HeapLimit.Apply(memory: null, loggers.CreateLogger("Flotilla.Router"));
        await using var host = await RouterHost.StartAsync(options, loggers, CancellationToken.None);
        TellSystemd();
        await Machine.Current.Delay(Timeout.Infinite, stop).Quietly();
        await host.StopAsync();
    }

    /// <summary>Notifies systemd that a unit with <c>Type=notify</c> has started. Does nothing outside such a unit.</summary>
    private static void TellSystemd()
    {
        try
        {
            new SystemdNotifier().Notify(ServiceState.Ready);
        }
        catch (SocketException)
        {
            // NOTIFY_SOCKET was inherited from a service that has ended, or lies outside of this container.
        }
    }

    /// <summary>Starts the node, and runs it until it is told to stop or fails.</summary>
    private static async Task<RunEnd> RunOnceAsync(NodeOptions options, TextLoggerFactory loggers, CancellationToken stop)
    {
        NodeHost host;
        try
        {
            host = await NodeHost.StartAsync(options, loggers, stop);
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            return RunEnd.Stopped;
        }

        await using (host)
        {
            loggers.CreateLogger("Flotilla.Node").PlansResources(HeapLimit.Plan.Total >> 20, Machine.Current.Cores, options.Loops);

            // The first garbage collections are the slowest, so run one before the first clients arrive.
            GC.Collect();
            TellSystemd();
            var stopped = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            using (stop.UnsafeRegister(static state => ((TaskCompletionSource)state!).TrySetResult(), stopped))
            {
                await Waits.Any(stopped.Task, host.Failed);
                if (host.Failed.IsCompleted && !stopped.Task.IsCompleted)
                {
                    await host.AbortAsync();
                    var reason = await host.Failed;
                    if (reason is NodeRebuildsException)
                    {
                        return RunEnd.MustRestart;
                    }

                    throw reason as NodeFailedException ?? new NodeFailedException(reason.Message, reason);
                }
            }

            await host.StopAsync();
            return RunEnd.Stopped;
        }
    }

    private enum RunEnd
    {
        Stopped,
        MustRestart,
    }
}
