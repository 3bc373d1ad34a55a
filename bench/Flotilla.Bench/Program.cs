using System.Runtime.InteropServices;
using Flotilla.Bench;
using Flotilla.Bench.Parts;
using Flotilla.Bench.Scenarios;
using Flotilla.Bench.Servers;

try
{
    switch (args)
    {
        case [] or [.., "--help" or "-h"]:
            Console.WriteLine(Plan.Help);
            return 0;
        case ["list"]:
            Catalog.List(Console.Out);
            return 0;
        case ["part", .. var rest]:
            await Part.RunAsync(rest);
            return 0;
        default:
            return await RunAsync(Plan.Parse(args));
    }
}
catch (Exception e) when (e is UsageException or IOException)
{
    await Console.Error.WriteLineAsync($"bench: {e.Message}");
    return e is UsageException ? 2 : 1;
}

static async Task<int> RunAsync(Plan plan)
{
    if (!OperatingSystem.IsLinux())
    {
        throw new UsageException("the scenarios need Linux");
    }

    var interrupted = new TaskCompletionSource<int>();
    using var onInterrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Interrupt);
    using var onTerminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Interrupt);
    using var onHangUp = PosixSignalRegistration.Create(PosixSignal.SIGHUP, Interrupt);
    using var workspace = new Workspace();
    return await await Task.WhenAny(interrupted.Task, new Driver(plan, workspace).RunAsync());

    void Interrupt(PosixSignalContext signal)
    {
        signal.Cancel = true;
        interrupted.TrySetResult(130);
    }
}
