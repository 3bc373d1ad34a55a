namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// How fast the clients of a test send requests. Usually they send <see cref="RequestsPerSecond"/> together, because several tests share
/// the machine. In the long run (<see cref="Soak"/>) they take all the CPU time that they get.
/// </summary>
internal static class Throttle
{
    private const double RequestsPerSecond = 100;

    /// <summary>The pause of each of so many clients between two requests.</summary>
    public static TimeSpan Of(int clients) => Soak.IsOn ? TimeSpan.FromMilliseconds(1) : TimeSpan.FromSeconds(clients / RequestsPerSecond);

    /// <summary>The flags that limit <c>flotilla bench</c> to this rate.</summary>
    public static string[] OfBench => Soak.IsOn ? [] : ["--rate", $"{RequestsPerSecond}"];
}
