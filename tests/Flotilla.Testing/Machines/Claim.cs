using System.Runtime.CompilerServices;

namespace Flotilla.Testing.Machines;

/// <summary>Claims about virtual time. A condition is checked every 5 ms, and at the end of its time.</summary>
public static class Claim
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(5);

    /// <summary>The condition becomes true within so many seconds. Returns as soon as it is.</summary>
    /// <exception cref="ClaimException">It does not.</exception>
    public static Task WithinAsync(
        double seconds, Func<bool> condition, string what, [CallerArgumentExpression(nameof(condition))] string expression = "") =>
        WithinAsync(seconds, () => Task.FromResult(condition()), $"{what} ({expression})");

    /// <inheritdoc cref="WithinAsync(double, Func{bool}, string, string)"/>
    public static async Task WithinAsync(double seconds, Func<Task<bool>> condition, string what)
    {
        if (!await BecomesAsync(seconds, condition))
        {
            throw new ClaimException($"Not within {seconds} s: {what}");
        }
    }

    /// <summary>The condition is true now, and stays so for so many seconds.</summary>
    /// <exception cref="ClaimException">It does not.</exception>
    public static async Task ThroughoutAsync(
        double seconds, Func<bool> condition, string what, [CallerArgumentExpression(nameof(condition))] string expression = "")
    {
        if (await BecomesAsync(seconds, () => Task.FromResult(!condition())))
        {
            throw new ClaimException($"Not throughout {seconds} s: {what} ({expression})");
        }
    }

    /// <summary>Lets so many seconds pass.</summary>
    public static Task PassAsync(double seconds) => SimulatedProcess.Running.Delay(TimeSpan.FromSeconds(seconds));

    private static async Task<bool> BecomesAsync(double seconds, Func<Task<bool>> condition)
    {
        var world = SimulatedWorld.Current;
        var end = world.Now + TimeSpan.FromSeconds(seconds);
        while (!await condition())
        {
            if (world.Now >= end)
            {
                return false;
            }

            await SimulatedProcess.Running.Delay(end - world.Now < Step ? end - world.Now : Step);
        }

        return world.Now <= end + Step;
    }
}

/// <summary>A <see cref="Claim"/> does not hold.</summary>
public sealed class ClaimException(string message) : Exception(message);
