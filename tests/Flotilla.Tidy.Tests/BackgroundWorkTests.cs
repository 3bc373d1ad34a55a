using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>
/// .NET ends a process when an exception leaves a timer, a thread or an <c>async void</c> method. So background work goes through the
/// classes that handle failures.
/// </summary>
public sealed partial class BackgroundWorkTests
{
    /// <summary>Threads of their own, and work on the thread pool that blocks. Each catches every exception at its top.</summary>
    private static readonly string[] Threads =
    [
        "src/Flotilla.Cli/Commands/InputMonitor.cs",
        "src/Flotilla.Extensions/Locks/HeldLeases.cs",
        "src/Flotilla.Machines/Linux/ProgramFiles.cs",
        "src/Flotilla.Machines/Real/HeapHeadroom.cs",
        "src/Flotilla.Machines/Real/NativeSlabs.cs", // Its work neither fails nor allocates.
        "src/Flotilla.Machines/Real/PollingLoop.cs", // It continues tasks, which keep their exceptions, and work that catches its own.
        "src/Flotilla.Machines/Real/RealMachine.cs", // Likewise.
        "src/Flotilla.Machines/Real/Watchdog.cs",
        "src/Flotilla.Server/LineQueue.cs",
    ];

    [GeneratedRegex(@"\bnew (System\.Threading\.)?Timer\(|\bTimer\?? \w+ = new\(|\bSystem\.Timers\b|\basync void\b|\bFileSystemWatcher\b")]
    private static partial Regex Unguarded();

    [GeneratedRegex(@"\bnew Thread\(|\bThreadPool\.\w*QueueUserWorkItem\(")]
    private static partial Regex OwnThread();

    [Fact]
    public void No_timer_goes_past_the_classes_that_handle_failures() =>
        Findings.None(
            Repository.CSharp.Where(static file => file.IsUnder("src") && file.Path != "src/Flotilla/GuardedTimer.cs")
                .SelectMany(static file => Repository.Matches(file, Unguarded())),
            "Use PeriodicTask or Machine.After in a node or router, and GuardedTimer elsewhere:");

    [Fact]
    public void Threads_are_started_only_where_every_exception_is_caught() =>
        Assert.Equal(
            Threads,
            Repository.CSharp.Where(static file => file.IsUnder("src") && OwnThread().IsMatch(file.Text))
                .Select(static file => file.Path).Order(StringComparer.Ordinal),
            StringComparer.Ordinal);
}
