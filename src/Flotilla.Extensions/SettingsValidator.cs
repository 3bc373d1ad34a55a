using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions;

/// <summary>Binds and validates an application's options with settings that it does not see yet.</summary>
/// <param name="provider">The provider of the settings.</param>
/// <param name="options">All options of the application.</param>
internal sealed class SettingsValidator(IConfigurationProvider provider, IReadOnlyList<RegisteredOptions> options)
{
    private const int MaxRecordsInMessage = 5;

    /// <summary>Throws if the change from one set of settings to another makes options invalid.</summary>
    /// <exception cref="InvalidDataException">The message names the records. The inner exception says what is wrong.</exception>
    public void Validate(StoredSettings before, StoredSettings after)
    {
        var changed = after.ChangesSince(before);
        foreach (var registered in options)
        {
            var (failure, namesRead) = TryCreate(registered, after);
            if (failure is null)
            {
                continue;
            }

            // The suspects are the changed settings that these options have read.
            var suspects = changed.Where(namesRead.Contains).ToList();
            if (TryCreate(registered, before).Failure is { } earlier && IsUnrelated(failure, earlier, hasReadChanges: suspects.Count > 0))
            {
                continue;
            }

            var culprits = MostLikely(suspects.Count > 0 ? suspects : [.. changed], namesRead, failure).Take(MaxRecordsInMessage);
            var records = culprits.Select(name => after.RecordOf(name) ?? $"{before.RecordOf(name) ?? name} (missing)");
            throw new InvalidDataException(
                $"The setting {string.Join(" or ", records)} makes the options {registered.Title} invalid.", WithoutValues(failure));
        }
    }

    /// <summary>
    /// Returns a failure that may be logged. The binder and parsers quote the value that they refuse, which may be a password. The messages
    /// of validators stay, because the application has written them for its log.
    /// </summary>
    public static Exception WithoutValues(Exception failure)
    {
        if (failure is AggregateException { InnerException: { } first })
        {
            return WithoutValues(first);
        }

        if (failure is OptionsValidationException)
        {
            return failure;
        }

        // The binder's message ends with the type that it has expected.
        var expected = failure.Message.LastIndexOf(" to type '", StringComparison.Ordinal);
        return new InvalidDataException(
            failure.Source == typeof(ConfigurationBinder).Assembly.GetName().Name && expected >= 0
                ? $"The value can't be converted{failure.Message[expected..]}"
                : $"{failure.Source} has refused the value with {failure.GetType().Name}.");
    }

    /// <summary>
    /// Whether options that already failed before the change still fail for an unrelated reason, as when they need an HTTP request. An
    /// equal message shows that, except for a failed validation, which has the same message for different wrong values.
    /// </summary>
    private static bool IsUnrelated(Exception failure, Exception earlier, bool hasReadChanges) =>
        !hasReadChanges || (failure is not OptionsValidationException && failure.Message == earlier.Message);

    /// <summary>The settings that the failure mentions, by their whole name or else by their member; all suspects if none.</summary>
    private static List<string> MostLikely(List<string> suspects, HashSet<string> namesRead, Exception failure)
    {
        var byWholeName = suspects.FindAll(name => Mentions(failure, $"'{name}'"));
        if (byWholeName.Count > 0)
        {
            return byWholeName;
        }

        var byMember = suspects.FindAll(name => Mentions(failure, ConfigurationPath.GetSectionKey(name)));
        if (byMember.Count > 0)
        {
            return byMember;
        }

        // The failure may be about a required setting that is missing, and so is not among the changed ones.
        var missing = namesRead.Where(name => MentionsMember(failure, name)).ToList();
        return missing.Count > 0 ? missing : suspects;
    }

    // This is how the validation of data annotations names a member.
    private static bool MentionsMember(Exception failure, string name) =>
        Mentions(failure, $"members: '{ConfigurationPath.GetSectionKey(name)}'");

    private static bool Mentions(Exception failure, string word) => failure.Message.Contains(word, StringComparison.OrdinalIgnoreCase);

    private (Exception? Failure, HashSet<string> NamesRead) TryCreate(RegisteredOptions registered, StoredSettings settings)
    {
        using var preview = new SettingsPreview(provider, settings);
        return (registered.TryCreate(), preview.NamesRead);
    }
}
