using Flotilla.Machines.Linux;

namespace Flotilla.Machines.Real;

/// <summary>Chooses how loops wait for their sockets: with <c>epoll</c> on Linux, and with the portable poller elsewhere.</summary>
public static class Pollers
{
    /// <summary>The environment variable that overrides the choice, so that tests on Linux cover the portable poller.</summary>
    public const string Variable = "FLOTILLA_POLLER";

    /// <summary>Why a value of <see cref="Variable"/> can't be used; null if it can.</summary>
    public static string? RefusalOf(string? name) => name switch
    {
        null or "" or "portable" => null,
        "epoll" => OperatingSystem.IsLinux() ? null : $"{Variable}=epoll works only on Linux",
        _ => $"{Variable}: '{name}' is neither epoll nor portable",
    };

    /// <summary>Opens the poller that a value of <see cref="Variable"/> chooses.</summary>
    internal static IPoller Open(string? name)
    {
        name = name?.Trim('"', '\''); // `docker run --env-file` keeps quotes.
        if (RefusalOf(name) is { } refusal)
        {
            throw new InvalidOperationException(refusal);
        }

        return OperatingSystem.IsLinux() && name is not "portable" ? new Epoll() : new PortablePoller();
    }
}
