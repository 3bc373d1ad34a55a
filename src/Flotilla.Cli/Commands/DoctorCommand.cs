using System.CommandLine;
using Flotilla.Cli.Doctor;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla doctor</c>.</summary>
internal sealed class DoctorCommand : CliCommand
{
    private static readonly Flag<string> EnvFile = new(
        "--env-file", "FILE", "Read the node's variables from this file, instead of the environment", Readers.SomeText);

    private static readonly Flag<TimeSpan> MaxBackupAge = new(
        "--max-backup-age", "TIME", "Warn if the last backup is older than this",
        Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(3650)),
        "26h");

    private static readonly Flag<TimeSpan> TimeoutFlag = new(
        "--timeout", "TIME", "How long to wait for the cluster, and for each node",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)), "4s");

    private static readonly Toggle AsJson = new("--json", "Short for --output json") { IsOnlyTyped = true };

    private readonly IReadOnlyList<Flag> _nodeFlags = new NodeCommand().Flags;

    private readonly Argument<string?> _part = new("PART")
    {
        Description = "What to check: machine or cluster [default: both]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public DoctorCommand()
        : base(
            "doctor",
            "Checks this machine and a cluster, and explains how to fix each problem. "
                + "It accepts all flags of flotilla node, and changes nothing. "
                + "The exit code is 1 if a check fails, and 9 if there are only warnings.",
            "flotilla doctor --env-file /etc/flotilla.env", "checks this machine's node, and its cluster if the node is running",
            "flotilla doctor machine --data-dir /var/lib/flotilla", "checks a machine that is not configured yet",
            "flotilla doctor cluster --json", "prints JSON for scripts")
    {
        Add(_part);
        Use(_nodeFlags);
        foreach (var option in Options)
        {
            option.Hidden = true; // These flags are listed in the help of flotilla node.
        }

        Use(EnvFile, MaxBackupAge, TimeoutFlag, AsJson);
        Use(CommonFlags.Client.Except([CommonFlags.Timeout]));
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var (shell, part) = (invocation.Shell, invocation.Argument(_part));
        if (part is not (null or "machine" or "cluster"))
        {
            throw new UsageException($"doctor can't check '{part}': machine, cluster, or nothing for both");
        }

        if (part is not "cluster")
        {
            LinuxOnly.Require("the check of a machine", "use flotilla doctor cluster");
        }

        var fileVariables = invocation.TryGet(EnvFile, out var path) ? EnvironmentFile.Read(path) : null;
        var settings = NodeSettings.Read(invocation, _nodeFlags, fileVariables);
        if (part is "cluster" && settings.Refusal is { } refusal)
        {
            throw new UsageException(refusal);
        }

        var machine = part is "cluster" ? null : await new MachineProbe(shell.Time, shell.Stop).MeasureAsync(settings);
        var report = new DoctorReport(
            machine is null ? null : MachineChecks.Of(machine),
            part is "machine" ? null : await CheckClusterAsync(invocation, settings, machine));
        if (invocation.Get(AsJson) || CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, report);
        }
        else
        {
            Write(shell, "machine", report.Machine);
            Write(shell, "cluster", report.Cluster);
        }

        Diagnosis[] all = [.. report.Machine ?? [], .. report.Cluster ?? []];
        if (Array.Exists(all, static finding => finding.Level == StatusProblem.Bad))
        {
            return ExitCode.Failed;
        }

        return Array.Exists(all, static finding => finding.Level == StatusProblem.Warning) ? ExitCode.Warnings : ExitCode.Done;
    }

    private static async Task<IReadOnlyList<Diagnosis>> CheckClusterAsync(
        Invocation invocation, NodeSettings settings, MachineFacts? machine)
    {
        // This machine's node can't be asked if its settings are unreadable, or if no process uses its data directory.
        var hasUnreadableSettings = settings.Options is null && settings.Refusal is not null;
        var isNodeStopped = settings.Options is not null && machine?.Disk is { Process: null, Failure: null };
        if ((hasUnreadableSettings || isNodeStopped) && !invocation.Has(CommonFlags.Endpoint))
        {
            return [Diagnosis.Unchecked("status", "This needs a running node with these settings, or another one as --endpoint.")];
        }

        var options = CommonFlags.WithAttemptTimeout(ClientOptions(invocation, settings.Options));
        var result = await ClusterProbe.MeasureAsync(options, invocation.Shell.Stop);
        if (result.Document is not { } facts)
        {
            return [ClusterChecks.Unreachable(result.Error)];
        }

        return [.. ClusterChecks.Of(facts, invocation.Get(MaxBackupAge)).Select(WithConnectionFlags)];

        // A suggested command must reach the same cluster as this one.
        Diagnosis WithConnectionFlags(Diagnosis finding) =>
            finding.Command is { } line ? finding with { Command = CommonFlags.Reaching(invocation, line) } : finding;
    }

    /// <summary>Client options. The node's own address and certificate are the defaults.</summary>
    private static FlotillaClientOptions ClientOptions(Invocation invocation, NodeOptions? node)
    {
        var given = CommonFlags.ClientOptions(invocation);
        var hasAuthFlags = AuthFlags.Flags.Any(flag => invocation.WrittenAnywhere(flag) is not null);
        var endpoints = given.Endpoints;
        if (node is not null && !invocation.Has(CommonFlags.Endpoint))
        {
            endpoints = [AddressCheck.IsAny(node.Http.Host) ? node.Http with { Host = "localhost" } : node.Http];
        }

        return given with
        {
            Endpoints = endpoints,
            Credentials = hasAuthFlags ? given.Credentials : node?.Credentials ?? given.Credentials,
            Timeout = invocation.Get(TimeoutFlag),
        };
    }

    private static void Write(Shell shell, string title, IReadOnlyList<Diagnosis>? findings)
    {
        const int Indent = 27;
        if (findings is null)
        {
            return;
        }

        shell.Out.WriteLine(title);
        foreach (var finding in findings)
        {
            var (check, level, text, command) = finding;
            var lines = shell.OutIsTerminal ? Prose.Wrap(Printable.Field(text), Math.Max(30, shell.Width - Indent)) : Printable.Field(text);
            lines += finding.LookFirst is { } advice ? $"\nLook first:\n  {Printable.Lines(advice)}\nLast resort:" : "";
            lines += command is null ? "" : $"\n  {Printable.Lines(command)}";
            shell.Out.WriteLine($"  {level,-10} {check}".PadRight(Indent) + lines.ReplaceLineEndings("\n" + new string(' ', Indent)));
        }
    }
}
