using System.CommandLine;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli.Commands;

/// <summary>A command of <c>flotilla</c>.</summary>
internal abstract class CliCommand : Command
{
    private readonly List<Flag> _flags = [];

    /// <summary>Creates a command. The examples are pairs of a command line and its effect.</summary>
    protected CliCommand(string name, string description, params string[] examples)
        : base(name, description) => Examples = examples;

    /// <summary>Pairs of a command line and its effect, shown by help.</summary>
    public IReadOnlyList<string> Examples { get; }

    /// <summary>The command's flags.</summary>
    public IReadOnlyList<Flag> Flags => _flags;

    /// <summary>The argument that may be any text, even text that looks like a flag; null (the default) if there is none.</summary>
    public virtual Argument? FreeText => null;

    /// <summary>Runs the command. Returns the exit code.</summary>
    public abstract Task<int> RunAsync(Invocation invocation);

    /// <summary>Adds flags that may also be written with underscores, as <c>--node_id</c>.</summary>
    protected void UseUnderscored(params IEnumerable<Flag> flags)
    {
        foreach (var flag in flags)
        {
            _flags.Add(flag);
            var option = flag.MakeOption();
            var name = "--" + flag.FileName.Replace('-', '_');
            if (!string.Equals(name, flag.Name, StringComparison.Ordinal))
            {
                option.Aliases.Add(name);
            }

            Add(option);
        }
    }

    /// <summary>Adds flags.</summary>
    protected void Use(params IEnumerable<Flag> flags)
    {
        foreach (var flag in flags)
        {
            _flags.Add(flag);
            Add(flag.MakeOption());
        }
    }
}
