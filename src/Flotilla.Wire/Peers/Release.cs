using System.Reflection;
using Flotilla.Primitives;

namespace Flotilla.Wire.Peers;

/// <summary>
/// The version of Flotilla that a process runs, and the <i>format levels</i> that it can read. A format level is a version of the data
/// formats, which a cluster raises when a rolling upgrade is finished.
/// </summary>
/// <param name="Name">For people: the version, and the first digits of the commit from which it was built.</param>
/// <param name="Oldest">The lowest format level that the program can read.</param>
/// <param name="Newest">The highest one.</param>
public sealed record Release(string Name, int Oldest, int Newest)
{
    /// <summary>The release whose newest format level is <see cref="FormatLevel.Oldest"/>. A rolling upgrade starts from it.</summary>
    public const string NameOfPrevious = "1.10.0";

    private const int CommitDigits = 7;

    /// <summary>This program's release. It reads every level, and 1.10.0 shares pub/sub messages only with a peer that says so.</summary>
    public static Release Own { get; } = new(NameOf(Assembly.GetEntryAssembly()), FormatLevel.First, FormatLevel.Newest);

    /// <summary>This program's release with the levels at which it serves. It joins no cluster at another one.</summary>
    public static Release Serving { get; } = Own with { Oldest = FormatLevel.Oldest };

    /// <summary>Stands for a process that does not name its release.</summary>
    public static Release BeforeLevels { get; } = new("1.0.0", FormatLevel.First, FormatLevel.First);

    /// <summary>Whether the program can read a format level.</summary>
    public bool Reads(int level) => level >= Oldest && level <= Newest;

    /// <summary>
    /// Why a process of this release can't join a cluster at a format level, as a text to follow its name; null if it can.
    /// </summary>
    public string? RefusalAt(int level)
    {
        if (Reads(level))
        {
            return null;
        }

        if (level > Newest)
        {
            return $"runs release {Name}, which reads format levels up to {Newest}; the cluster is at level {level}: "
                + $"start it with release {Own.Name} or later";
        }

        return $"runs release {Name}, which serves from format level {Oldest} on; the cluster is at level {level}: "
            + $"upgrade the cluster to {NameOfPrevious} and run flotilla upgrade finish, or stop all nodes and start them with {Name}";
    }

    /// <inheritdoc/>
    public override string ToString() => Name;

    // Shortens "VERSION+COMMIT" to the first digits of the commit. The commit is missing if the program was not built in a repository.
    private static string NameOf(Assembly? assembly)
    {
        var version = assembly?.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "unknown";
        var plusAt = version.IndexOf('+', StringComparison.Ordinal);
        if (plusAt < 0)
        {
            return version;
        }

        var shortenedLength = plusAt + 1 + CommitDigits;
        return version.Length <= shortenedLength ? version : version[..shortenedLength];
    }
}
