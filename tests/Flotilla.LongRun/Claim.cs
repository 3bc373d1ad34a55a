using System.Diagnostics.CodeAnalysis;

namespace Flotilla.LongRun;

/// <summary>What must be true of the cluster.</summary>
internal static class Claim
{
    public static void That([DoesNotReturnIf(false)] bool holds, string otherwise)
    {
        if (!holds)
        {
            throw new InvalidOperationException(otherwise);
        }
    }

    /// <summary>Polls once a second until a condition holds.</summary>
    /// <param name="timeout">When to fail.</param>
    /// <param name="obstacle">Returns why the condition does not hold yet, or null.</param>
    public static async Task WithinAsync(TimeSpan timeout, Func<Task<string?>> obstacle)
    {
        var began = TimeProvider.System.GetTimestamp();
        using var seconds = new PeriodicTimer(TimeSpan.FromSeconds(1));
        while (await obstacle() is { } found)
        {
            That(TimeProvider.System.GetElapsedTime(began) < timeout, $"after {timeout.TotalSeconds} s: {found}");
            await seconds.WaitForNextTickAsync();
        }
    }
}
