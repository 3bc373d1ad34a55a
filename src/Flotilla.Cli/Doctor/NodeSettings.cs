using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Node;

namespace Flotilla.Cli.Doctor;

/// <summary>The settings of a node, read by the code of <c>flotilla node</c>.</summary>
internal sealed record NodeSettings
{
    /// <summary>Null if no node is named, or if its settings can't be read.</summary>
    public NodeOptions? Options { get; init; }

    /// <summary>Why the node would not start.</summary>
    public string? Refusal { get; init; }

    /// <summary>The warnings that the node would print at startup.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];

    /// <summary>The data directory, which may be known without <see cref="Options"/>.</summary>
    public string? DataDir { get; init; }

    /// <summary>The value of <c>--memory</c>, which may be known without <c>Options</c>.</summary>
    public long? Memory { get; init; }

    /// <summary>Reads the settings.</summary>
    /// <param name="invocation">The command line.</param>
    /// <param name="flags">The flags of a node.</param>
    /// <param name="envFile">Replaces the environment, because a service does not see the operator's variables; null for none.</param>
    public static NodeSettings Read(Invocation invocation, IReadOnlyList<Flag> flags, Variables? envFile)
    {
        using var warnings = new StringWriter();
        var shell = invocation.Shell;
        var settings = new NodeSettings();
        try
        {
            // Read the flags in a shell whose standard error collects the warnings. Each setting is stored at once, so that an invalid flag
            // does not lose the earlier ones.
            var nodeInvocation = invocation.In(
                new Shell
                {
                    Runner = shell.Runner,
                    StdIn = shell.StdIn,
                    StdOut = Stream.Null,
                    Err = warnings,
                    Env = envFile ?? shell.Env,
                });
            settings = settings with { DataDir = nodeInvocation.WrittenAnywhere(NodeCommand.DataDir) };
            nodeInvocation.Check(flags);
            settings = settings with { Memory = nodeInvocation.TryGet(NodeFlags.Memory, out var memory) ? memory : null };

            // --data-dir and --memory can be checked alone. Anything else means that the user has given the settings of a whole node.
            var hasOtherFlags = nodeInvocation.Typed(flags.Except([NodeCommand.DataDir, NodeFlags.Memory])).Length > 0;
            if (envFile is not null || hasOtherFlags || nodeInvocation.Has(NodeCommand.NodeName))
            {
                settings = settings with { Options = NodeCommand.Read(nodeInvocation) };
                nodeInvocation.CheckVariables(NodeCommand.HasData(settings.Options));
            }
        }
        catch (UsageException problem)
        {
            settings = settings with { Refusal = problem.Message };
        }

        var lines = warnings.GetStringBuilder().Replace("flotilla: warning: ", "").Replace("flotilla: ", "").ToString();
        return settings with { Warnings = lines.Split('\n', StringSplitOptions.RemoveEmptyEntries) };
    }
}
